//go:build long

package testbroker_test

import "testing"

func TestPythonPackageWithLibrdkafkaLong(t *testing.T) {
	t.Parallel()
	runTests(t, "python", withWheel(t), pytestCommand)
}

func TestJavaPackageWithApacheClientLong(t *testing.T) {
	t.Parallel()
	runTests(t, "java", withJar(t), mavenCommand)
}
