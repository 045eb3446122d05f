package peers

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// frugalJVM are JVM options for brokers that share a few cores. Without UsePerfData a JVM keeps no file under its process id, which is not
// unique among namespaces.
var frugalJVM = []string{"-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-XX:-UsePerfData"}

// ForLongRun sets the JVM options of a node of Apache Kafka that runs beside several others, and may be started many times. A node of Apache
// Kafka 4 then loads its classes from an archive, and logs its warnings: its own jars have no logger. The first call for a version installs
// what that needs, and starts a broker once to write the archive. For other brokers than Apache Kafka's it does nothing.
func (c *Cache) ForLongRun(kind Kind, options *BrokerOptions) error {
	if !kind.IsApache() {
		return nil
	}
	options.JVM = frugalJVM
	libs, err := c.Jars(kind.Version())
	if err != nil || !kind.IsApache4() {
		return err
	}
	logger, err := c.maven("slf4j-simple", "logger.xml", "1.7.36")
	if err != nil {
		return err
	}
	if _, err := c.quietLogging(); err != nil { // StartBroker could not install it below, where the cache is locked
		return err
	}
	classPath := filepath.Join(libs, "*") + ":" + filepath.Join(logger, "*") // an archive allows jars only
	jvm := slices.Concat(frugalJVM, []string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"})
	const archive = "classes.jsa" // a JVM ignores one that another JVM has written
	dir, err := c.install("kafka-classes-"+kind.Version(), classPath, func(dir string) error {
		scratch := filepath.Join(dir, "broker")
		b, err := c.StartBroker(kind, BrokerOptions{Dir: scratch, classPath: classPath,
			JVM: slices.Concat(jvm, []string{"-XX:ArchiveClassesAtExit=" + filepath.Join(dir, archive)})})
		if err != nil {
			return err
		}
		return errors.Join(b.Stop(10*time.Minute), b.Close(), os.RemoveAll(scratch))
	})
	options.JVM, options.classPath = append(jvm, "-XX:SharedArchiveFile="+filepath.Join(dir, archive)), classPath
	return err
}
