//go:build peers

package tlsconf

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// With BARNABAS_KAFKA_LIBS, the folder of Apache Kafka's jars, Kafka's own mapper gets the
// same cases.
func TestMapperIsKafkas(t *testing.T) {
	libs := os.Getenv("BARNABAS_KAFKA_LIBS")
	if libs == "" {
		t.Skip("BARNABAS_KAFKA_LIBS does not name a folder with Apache Kafka's jars")
	}
	args := []string{"-Xshare:auto", "-XX:TieredStopAtLevel=1", "-cp", libs + "/*", "testdata/Mapper.java"}
	for _, tt := range mapperCases {
		args = append(args, tt.rules, tt.dn)
	}
	out, err := exec.Command("java", args...).Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	for i, tt := range mapperCases {
		if lines[i] != tt.want && tt.rules != "" { // no rules at all are the default, which is not Mapper's to know
			t.Errorf("%s: Kafka makes %q of %q, not %q", tt.rules, lines[i], tt.dn, tt.want)
		}
	}
}
