package zkstore

import (
	"net/url"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

// The znodes of Apache Kafka.
const (
	clusterIDPath       = "/cluster/id"
	brokersPath         = "/brokers/ids"
	topicsPath          = "/brokers/topics"
	controllerPath      = "/controller"
	controllerEpochPath = "/controller_epoch"
	deleteTopicsPath    = "/admin/delete_topics"
	configPath          = "/config"
	configChangesPath   = "/config/changes"
	producerIDsPath     = "/latest_producer_id_block"
	aclPath             = "/kafka-acl"
	aclChangesPath      = "/kafka-acl-changes"
	prefixedACLPath     = "/kafka-acl-extended/prefixed"
	prefixedChangesPath = "/kafka-acl-extended-changes"
	tokensPath          = "/delegation_token/tokens"
	tokenChangesPath    = "/delegation_token/token_changes"
	featurePath         = "/feature"
	migrationPath       = "/migration"
)

// basePaths are created at every start if they are missing.
var basePaths = []string{
	"/consumers", brokersPath, topicsPath, "/brokers/seqid", configChangesPath, "/config/topics", "/config/clients", "/config/users",
	"/config/brokers", "/config/ips", deleteTopicsPath, "/isr_change_notification", producerIDsPath, failedDirsPath,
	aclChangesPath, prefixedChangesPath, tokensPath, tokenChangesPath,
}

// defaultEntity is the name of the znode that holds the defaults for an entity type.
const defaultEntity = "<default>"

// escapeName returns the name of the znode for a user name or client id.
func escapeName(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(url.QueryEscape(name), "+", "%20"), "~", "%7E")
}

func unescapeName(name string) (string, error) { return url.PathUnescape(name) }

func entityName(n metadata.QuotaName, sanitized bool) string {
	switch {
	case n.Name == "":
		return defaultEntity
	case sanitized:
		return escapeName(n.Name)
	}
	return n.Name
}

// quotaPath returns the path, relative to /config, of the znode that holds the quotas of an entity.
func quotaPath(e metadata.QuotaEntity) string {
	switch {
	case e.IP.Set:
		return "ips/" + entityName(e.IP, false)
	case e.User.Set && e.ClientID.Set:
		return "users/" + entityName(e.User, true) + "/clients/" + entityName(e.ClientID, true)
	case e.User.Set:
		return "users/" + entityName(e.User, true)
	}
	return "clients/" + entityName(e.ClientID, true)
}

// quotaEntityOf is the reverse of quotaPath.
func quotaEntityOf(path string) (e metadata.QuotaEntity, ok bool) {
	name := func(s string, sanitized bool) metadata.QuotaName {
		if s == defaultEntity {
			return metadata.QuotaName{Set: true}
		}
		if sanitized {
			if plain, err := unescapeName(s); err == nil {
				s = plain
			}
		}
		return metadata.QuotaName{Set: true, Name: s}
	}
	parts := strings.Split(path, "/")
	switch {
	case len(parts) == 2 && parts[0] == "ips":
		e.IP = name(parts[1], false)
	case len(parts) == 2 && parts[0] == "clients":
		e.ClientID = name(parts[1], true)
	case len(parts) == 2 && parts[0] == "users":
		e.User = name(parts[1], true)
	case len(parts) == 4 && parts[0] == "users" && parts[2] == "clients":
		e.User, e.ClientID = name(parts[1], true), name(parts[3], true)
	default:
		return e, false
	}
	return e, true
}

// configPathOf returns the path, relative to /config, of the znode that holds the settings of a topic or broker. The result
// ok is false for other resource types, whose settings are not stored in ZooKeeper.
func configPathOf(r metadata.ConfigResource) (path string, ok bool) {
	switch r.Type {
	case metadata.TopicResource:
		return "topics/" + r.Name, true
	case metadata.BrokerResource:
		if r.Name == "" {
			return "brokers/" + defaultEntity, true
		}
		return "brokers/" + r.Name, true
	}
	return "", false
}
