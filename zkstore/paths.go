package zkstore

import (
	"net/url"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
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
	usersPath           = "/config/users"
	configChangesPath   = "/config/changes"
	producerIDsPath     = "/latest_producer_id_block"
	aclPath             = "/kafka-acl"
	aclChangesPath      = "/kafka-acl-changes"
	prefixedACLPath     = "/kafka-acl-extended/prefixed"
	prefixedChangesPath = "/kafka-acl-extended-changes"
	tokensPath          = "/delegation_token/tokens"
	tokenChangesPath    = "/delegation_token/token_changes"
	consumersPath       = "/consumers"
	featurePath         = "/feature"
	migrationPath       = "/migration"
)

// basePaths are created at every start if they are missing.
var basePaths = []string{
	consumersPath, brokersPath, topicsPath, "/brokers/seqid", configChangesPath, "/config/topics", "/config/clients", "/config/users",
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

// configPathOf returns the path, relative to /config, of the znode that holds the settings of a resource. The result
// ok is false for resources whose settings are not stored in ZooKeeper.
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
	return groupConfigPathOf(r)
}

// configResourceOf returns the resource whose settings are in the znode with the given absolute path.
func configResourceOf(path string) (r metadata.ConfigResource, ok bool) {
	switch dir, name := splitPath(path); {
	case dir == configPath+"/topics":
		return metadata.ConfigResource{Type: metadata.TopicResource, Name: name}, true
	case dir == configPath+"/brokers" && name == defaultEntity:
		return metadata.ConfigResource{Type: metadata.BrokerResource}, true
	case dir == configPath+"/brokers":
		return metadata.ConfigResource{Type: metadata.BrokerResource, Name: name}, true
	}
	return groupResourceOf(path)
}

// splitPath returns the parent and the name of a znode.
func splitPath(path string) (dir, name string) {
	return parent(path), path[strings.LastIndexByte(path, '/')+1:]
}

// aclDirs returns the parents of all znodes with ACLs.
func aclDirs() (dirs []string) {
	for resource := acl.TopicResource; resource <= acl.UserResource; resource++ {
		dirs = append(dirs, aclPath+"/"+resource.Name(), prefixedACLPath+"/"+resource.Name())
	}
	return dirs
}

// securityDirs are the znodes that always exist and whose children hold security data: ACLs, users, quotas and tokens.
var securityDirs = append(aclDirs(), usersPath, configPath+"/clients", configPath+"/ips", tokensPath)

// notificationDirs are the znodes whose sequential children announce changes.
var notificationDirs = []string{aclChangesPath, prefixedChangesPath, configChangesPath, tokenChangesPath}

// isSecurityZnode reports whether a znode holds ACLs, a user, quotas or a token.
func isSecurityZnode(path string) bool {
	dir := parent(path)
	return slices.Contains(securityDirs, dir) || isClientsOfUser(dir)
}

// isSecurityDir reports whether there can be security data below a znode.
func isSecurityDir(path string) bool {
	return slices.Contains(securityDirs, path) || parent(path) == usersPath || isClientsOfUser(path)
}

// isClientsOfUser reports whether a path has the form /config/users/<user>/clients.
func isClientsOfUser(path string) bool {
	dir, name := splitPath(path)
	return name == "clients" && parent(dir) == usersPath
}

// aclResourceOf is the reverse of aclResource.path.
func aclResourceOf(path string) (r aclResource, ok bool) {
	dir, name := splitPath(path)
	root, kind := splitPath(dir)
	switch root {
	case aclPath:
		return aclResource{resourceType: acl.ParseResourceType(kind), patternType: acl.Literal, name: name}, true
	case prefixedACLPath:
		return aclResource{resourceType: acl.ParseResourceType(kind), patternType: acl.Prefixed, name: name}, true
	}
	return r, false
}

// entityOf returns the user, client id or address whose quotas and credentials are in the znode with the given absolute path.
func entityOf(path string) (e metadata.QuotaEntity, ok bool) {
	below, ok := strings.CutPrefix(path, configPath+"/")
	if !ok {
		return e, false
	}
	return quotaEntityOf(below)
}
