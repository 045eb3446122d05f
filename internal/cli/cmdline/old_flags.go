package cmdline

import "slices"

// oldFlagAdvice returns what replaces a flag that Apache Kafka's tools once had, or "". names are the flags of the command.
func oldFlagAdvice(name string, names []string) string {
	var replacement, detail string
	switch name {
	case "zookeeper", "zkconnect", "authorizer-properties":
		replacement, detail = "bootstrap-server", " with the address of a broker, not of ZooKeeper"
	case "new-consumer", "new-producer", "old-producer":
		replacement, detail = "bootstrap-server", " alone"
	case "broker-list":
		replacement = "bootstrap-server"
	case "zk-tls-config-file", "security-protocol":
		replacement, detail = "command-config", " with a file of the client's security settings"
	case "blacklist":
		replacement, detail = "include", " with the topics to read"
	}
	if !slices.Contains(names, replacement) {
		return ""
	}
	return "use --" + replacement + detail
}
