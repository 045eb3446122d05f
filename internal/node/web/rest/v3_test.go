package rest_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

const plainJSON = "application/json"

// withGroup returns the callers of guarded, and the path of the cluster. The group billing has one member, which has committed
// offset 3 of ten in partition 0 of the topic orders.
func withGroup(t *testing.T) (admin, bob caller, cluster string) {
	b, _, alice, bob := guarded(t)
	admin = caller{t: t, url: alice.url, user: "admin", pass: "a"}
	admin.do("POST", "/topics/orders/partitions/0", jsonV2, tenRecords, 200, `"offset":9`)
	instance := alice.newInstance("billing", `{"auto.offset.reset":"earliest","auto.commit.enable":false}`)
	alice.do("POST", instance+"/subscription", jsonV2, `{"topics":["orders"]}`, 204, "")
	alice.await(instance+"/assignments", "", `"partition":1`)
	alice.seek(instance, 3)
	alice.commits(instance, 3)
	return admin, bob, "/v3/clusters/" + inspect.Store(b).Image().ClusterID()
}

func TestLinksOfV3LeadSomewhere(t *testing.T) {
	admin, _, _ := withGroup(t)
	links, kinds := regexp.MustCompile(`"(?:self|related)":"([^"]*)"`), regexp.MustCompile(`"kind":"(\w+)"`)
	seen, found, settings := map[string]bool{}, map[string]bool{}, map[string]int{}
	for queue := []string{admin.url + "/v3/clusters"}; len(queue) > 0; queue = queue[1:] {
		url := strings.ReplaceAll(queue[0], `\u0026`, "&")
		owner, _, isSetting := strings.Cut(url, "configs/")
		settings[owner]++
		if seen[url] || (isSetting && settings[owner] > 2) || strings.Contains(url, "/topics/__") {
			continue
		}
		seen[url] = true
		status := 200
		if regexp.MustCompile(`/\d+/reassignment$`).MatchString(url) {
			status = 404 // none is going on
		}
		body := admin.do("GET", url, plainJSON, "", status, "")
		for _, match := range links.FindAllStringSubmatch(body, -1) {
			queue = append(queue, match[1])
		}
		for _, match := range kinds.FindAllStringSubmatch(body, -1) {
			found[match[1]] = true
		}
	}
	for kind := range strings.FieldsSeq("Cluster Broker BrokerConfig ClusterConfigList Topic TopicConfig Partition Replica ReassignmentList Acl " +
		"ConsumerGroup Consumer ConsumerAssignment ConsumerLag ConsumerGroupLagSummary") {
		if !found["Kafka"+kind] {
			t.Errorf("no link leads to a Kafka%s", kind)
		}
	}
}

func TestV3AdministersWithTheCallersPermissions(t *testing.T) {
	admin, bob, cluster := withGroup(t)
	const (
		rule = `{"resource_type":"TOPIC","resource_name":"a b","pattern_type":"PREFIXED",` +
			`"principal":"User:carol","host":"*","operation":"DESCRIBE_CONFIGS","permission":"ALLOW"}`
		filter = "/acls?resource_type=ANY&pattern_type=any&operation=ANY&permission=ANY&principal=User:carol"
	)
	for _, tt := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"POST", "/topics", `{"topic_name":"placed","validate_only":true}`, 200, `"topic_name":"placed"`},
		{"POST", "/topics", `{"topic_name":"placed","replicas_assignments":{"0":[1],"2":[1],"1":[1]}}`, 201, `"partitions_count":3`},
		{"PATCH", "/topics/placed", `{"partitions_count":2}`, 400, "3 partition(s)"},
		{"PATCH", "/topics/placed", `{"partitions_count":4}`, 200, `"partitions_count":4`},
		{"GET", "/topics/placed?include_authorized_operations=true", "", 200, `"ALTER_CONFIGS"`},
		{"GET", "/topics/placed/partitions/3/replicas/1", "", 200, `/topic=placed/partition=3/replica=1"`},
		{"GET", "/topics/placed/partitions/4", "", 404, "40402"},
		{"GET", "/topics/orders/partitions/0/offset", "", 200, `"latest_offset":10`},
		{"PUT", "/topics/placed/configs/retention.ms", `{"value":"5000"}`, 204, ""},
		{"POST", "/topics/placed/configs:alter", `{"data":[{"name":"retention.ms","value":"7"}],"validate_only":true}`, 204, ""},
		{"GET", "/topics/placed/configs/retention.ms", "", 200, `"topic_name":"placed","value":"5000"`},
		{"POST", "/topics/placed/configs:alter", `{"data":[{"name":"retention.ms","operation":"DELETE"}]}`, 204, ""},
		{"GET", "/topics/placed/configs/retention.ms", "", 200, `"is_default":true`},
		{"PUT", "/topics/placed/configs/surprise", `{"value":"1"}`, 400, "surprise"},
		{"GET", "/topics/placed/configs/surprise", "", 404, "surprise"},
		{"DELETE", "/topics/placed", "", 204, ""},
		{"PUT", "/broker-configs/message.max.bytes", `{"value":"2000000"}`, 204, ""},
		{"GET", "/broker-configs/message.max.bytes", "", 200, `"source":"DYNAMIC_DEFAULT_BROKER_CONFIG"`},
		{"PUT", "/brokers/1/configs/message.max.bytes", `{"value":"3000000"}`, 204, ""},
		{"GET", "/brokers/-/configs", "", 200, `"value":"3000000"`},
		{"DELETE", "/brokers/1/configs/message.max.bytes", "", 204, ""},
		{"GET", "/brokers/1/configs/message.max.bytes", "", 200, `}],"value":"2000000"`},
		{"GET", "/topics/-/partitions/-/reassignment", "", 200, `"data":[]`},
		{"GET", "/consumer-groups/billing", "", 200, `"state":"STABLE","type":"CLASSIC"`},
		{"GET", "/consumer-groups/billing/lags/orders/partitions/0", "", 200, `"lag":7,"log_end_offset":10`},
		{"GET", "/consumer-groups/billing/lag-summary", "", 200, `"total_lag":7`},
		{"GET", "/consumer-groups/other", "", 404, "not found"},
		{"POST", "/acls", rule, 201, ""},
		{"POST", "/acls:batch", `{"data":[` + strings.Replace(rule, "ALLOW", "DENY", 1) + `]}`, 204, ""},
		{"GET", "/acls?permission=DENY", "", 200, `"resource_name":"a b"`},
		{"DELETE", filter, "", 200, `"operation":"DESCRIBE_CONFIGS"`},
		{"GET", filter, "", 200, `"data":[]`},
	} {
		if !strings.HasSuffix(tt.path, "/reassignment") {
			bob.do(tt.method, cluster+tt.path, plainJSON, tt.body, 403, "40301")
		}
		if tt.method == "GET" && tt.status == 200 {
			admin.await(cluster+tt.path, "", tt.want) // the broker may apply a change after it has responded
		}
		admin.do(tt.method, cluster+tt.path, plainJSON, tt.body, tt.status, tt.want)
	}
	for _, list := range []string{"/topics", "/topics/-/configs", "/brokers/1/partition-replicas", "/consumer-groups"} {
		bob.do("GET", cluster+list, plainJSON, "", 200, `"data":[]`)
	}

	// A filter that is incomplete or misspelled deletes nothing, and a batch with one wrong ACL creates none.
	admin.do("DELETE", cluster+"/acls", plainJSON, "", 400, "resource_type")
	admin.do("DELETE", cluster+strings.TrimSuffix(filter, "User:carol"), plainJSON, "", 400, "principal")
	admin.do("POST", cluster+"/acls:batch", plainJSON, `{"data":[`+rule+","+strings.Replace(rule, "ALLOW", "ANY", 1)+`]}`, 400, "not valid")
	admin.do("GET", cluster+filter, plainJSON, "", 200, `"data":[]`)
	admin.do("GET", cluster+"/acls", plainJSON, "", 200, "User:alice")
}
