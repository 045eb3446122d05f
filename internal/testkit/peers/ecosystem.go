package peers

import (
	"path/filepath"
	"slices"
	"strconv"
)

const (
	connect       = "4.3.1" // Kafka Connect and MirrorMaker 2
	debezium      = "3.7.1.Final"
	flink         = "2.2.0" // maven/flink.xml has the version of its connector
	groupExporter = "0.5.5"
	kaskade       = "5.1.0"
	spark         = "4.3.0"
)

// StartConnectWorker starts a worker of Kafka Connect in distributed mode, which has the file connectors. Its configuration and
// its log, peer.log, are in dir. It does not wait until the worker serves.
func (c *Cache) StartConnectWorker(dir string, config map[string]string) (*Process, error) {
	return c.startConnect(dir, "org.apache.kafka.connect.cli.ConnectDistributed", config)
}

// StartMirrorMaker does the same for MirrorMaker 2 in dedicated mode. JVM options replace those for short runs.
func (c *Cache) StartMirrorMaker(dir string, config map[string]string, jvm ...string) (*Process, error) {
	return c.startConnect(dir, "org.apache.kafka.connect.mirror.MirrorMaker", config, jvm...)
}

func (c *Cache) startConnect(dir, mainClass string, config map[string]string, jvm ...string) (*Process, error) {
	if jvm == nil {
		jvm = ToolJVM
	}
	libs, err := c.maven("connect-"+connect, "connect.xml", connect)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "connect.properties")
	if err := writeProperties(path, config); err != nil {
		return nil, err
	}
	return startProcess(filepath.Join(dir, "peer.log"), dir, nil, "java",
		slices.Concat(jvm, []string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", filepath.Join(libs, "*"), mainClass, path})...)
}

// JavaConnect is [Cache.JavaStreams] for a program that runs Kafka Connect, with its file connectors.
func (c *Cache) JavaConnect(source string) (classPath string, err error) {
	libs, err := c.maven("connect-"+connect, "connect.xml", connect)
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, connect, source)
}

// JavaFlink is [Cache.JavaStreams] for a program that runs Apache Flink, with its connector for Kafka.
func (c *Cache) JavaFlink(source string) (classPath string, err error) {
	libs, err := c.maven("flink-"+flink, "flink.xml", flink)
	if err != nil {
		return "", err
	}
	return c.javaProgram(libs, flink, source)
}

// JavaDebezium is [Cache.JavaConnect] with Debezium's connector for PostgreSQL.
func (c *Cache) JavaDebezium(source string) (classPath string, err error) {
	libs, err := c.maven("debezium-"+debezium, "debezium.xml", debezium)
	if err != nil {
		return "", err
	}
	classPath, err = c.JavaConnect(source)
	return classPath + ":" + filepath.Join(libs, "*"), err
}

// JavaSpark is [Cache.JavaStreams] for a program that runs Apache Spark, with its connector for Kafka. Spark's jars are those of PySpark.
func (c *Cache) JavaSpark(source string) (classPath string, err error) {
	packages, err := c.pip("pyspark-"+spark, "", nil, "pyspark=="+spark)
	if err != nil {
		return "", err
	}
	connector, err := c.maven("spark-kafka-"+spark, "spark.xml", spark)
	if err != nil {
		return "", err
	}
	classPath, err = c.javaProgram(filepath.Join(packages, "pyspark", "jars"), spark, source)
	return classPath + ":" + filepath.Join(connector, "*"), err
}

// StartGroupExporter starts prometheus-kafka-consumer-group-exporter for the broker at addr. It reads __consumer_offsets from the
// start, and serves metrics on a port of 127.0.0.1. Its log is peer.log in dir. It does not wait until the exporter serves.
func (c *Cache) StartGroupExporter(dir, addr string, port int) (*Process, error) {
	// The exporter uses internals of kafka-python 2.0.
	packages, err := c.pip("group-exporter-"+groupExporter, "", nil, "prometheus-kafka-consumer-group-exporter=="+groupExporter, "kafka-python==2.0.6")
	if err != nil {
		return nil, err
	}
	// The exporter has no option for its address, and would listen on all.
	const onLoopback = `import functools, prometheus_kafka_consumer_group_exporter as exporter
exporter.start_http_server = functools.partial(exporter.start_http_server, addr="127.0.0.1")
exporter.main()`
	return startProcess(filepath.Join(dir, "peer.log"), dir, []string{"PYTHONPATH=" + packages}, "python3", "-c", onLoopback,
		"--bootstrap-brokers", addr, "--port", strconv.Itoa(port), "--from-start", "--log-level", "WARNING",
		"--topic-interval", "1", "--high-water-interval", "1", "--low-water-interval", "1")
}

// Kaskade returns a folder for PYTHONPATH that holds kaskade, a terminal interface for Kafka.
func (c *Cache) Kaskade() (string, error) {
	return c.pip("kaskade-"+kaskade, "", nil, "kaskade=="+kaskade, "confluent-kafka=="+confluentKafka)
}
