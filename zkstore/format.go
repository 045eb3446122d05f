package zkstore

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// These types mirror the JSON content of the znodes, as Apache Kafka 3.9 writes it. Znodes written by older versions lack
// some fields, but can be read with the same types.
type (
	clusterIDNode struct {
		Version string `json:"version"`
		ID      string `json:"id"`
	}
	brokerNode struct {
		Features  map[string]any    `json:"features"`
		Protocols map[string]string `json:"listener_security_protocol_map"`
		Endpoints []string          `json:"endpoints"`
		Rack      string            `json:"rack,omitempty"`
		JMXPort   int               `json:"jmx_port"`
		Port      int32             `json:"port"`
		Host      *string           `json:"host"`
		Version   int               `json:"version"`
		Timestamp string            `json:"timestamp"`
		// Program is written only by Barnabas. Apache Kafka ignores unknown fields.
		Program string `json:"program,omitempty"`
		// Voters is Options.MoveVoters.
		Voters []int32 `json:"barnabas_voters,omitempty"`
		// SessionTimeoutMs is the timeout that ZooKeeper has granted to the session of this znode; see Store.awaitFreeID.
		SessionTimeoutMs int32 `json:"barnabas_session_timeout_ms,omitempty"`
	}
	controllerNode struct {
		Version    int    `json:"version"`
		BrokerID   int32  `json:"brokerid"`
		Timestamp  string `json:"timestamp"`
		KRaftEpoch int32  `json:"kraftControllerEpoch"`
	}
	migrationNode struct {
		ControllerID int32 `json:"kraft_controller_id"` // -1 before the migration
	}
	topicNode struct {
		Partitions map[string][]int32 `json:"partitions"`
		TopicID    string             `json:"topic_id,omitempty"`
		Adding     map[string][]int32 `json:"adding_replicas"`
		Removing   map[string][]int32 `json:"removing_replicas"`
		Version    int                `json:"version"`
	}
	stateNode struct {
		ControllerEpoch int32   `json:"controller_epoch"`
		Leader          int32   `json:"leader"`
		Version         int     `json:"version"`
		LeaderEpoch     int32   `json:"leader_epoch"`
		ISR             []int32 `json:"isr"`
		Recovery        int8    `json:"leader_recovery_state,omitempty"`
	}
	configNode struct {
		Version int               `json:"version"`
		Config  map[string]string `json:"config"`
		// Passwords is written only by Barnabas, for users. Its keys are those of the credentials in Config.
		Passwords map[string]passwordHistory `json:"barnabas_passwords,omitempty"`
		// Marks is written only by Barnabas, for topics. Any other program drops it with its next change of the settings, and the topic
		// then keeps what it has.
		Marks marksNode `json:"barnabas_marks,omitzero"`
	}
	changeNode struct {
		Version    int    `json:"version"`
		EntityPath string `json:"entity_path,omitempty"`
		EntityType string `json:"entity_type,omitempty"` // version 1
		EntityName string `json:"entity_name,omitempty"` // version 1
	}
	aclNode struct {
		Version int        `json:"version"`
		ACLs    []aclEntry `json:"acls"`
	}
	aclEntry struct {
		Principal  string `json:"principal"`
		Permission string `json:"permissionType"`
		Host       string `json:"host"`
		Operation  string `json:"operation"`
	}
	aclChangeNode struct {
		Version      int    `json:"version"`
		ResourceType string `json:"resourceType"`
		Name         string `json:"name"`
		PatternType  string `json:"patternType"`
	}
	tokenNode struct {
		Version         int      `json:"version"`
		Owner           string   `json:"owner"`
		Requester       string   `json:"tokenRequester,omitempty"` // since version 3
		Renewers        []string `json:"renewers"`
		IssueTimestamp  int64    `json:"issueTimestamp"`
		MaxTimestamp    int64    `json:"maxTimestamp"`
		ExpiryTimestamp int64    `json:"expiryTimestamp"`
		TokenID         string   `json:"tokenId"`
	}
	producerIDsNode struct {
		Version    int    `json:"version"`
		Broker     int32  `json:"broker"`
		BlockStart string `json:"block_start"`
		BlockEnd   string `json:"block_end"`
	}
)

// program is the value that identifies a Barnabas broker in its znode.
const program = "barnabas"

// encode returns the text of a znode. It cannot fail for the types above.
func encode(node any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(node); err != nil {
		panic(err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

func decode(path string, data []byte, node any) error {
	if err := json.Unmarshal(data, node); err != nil {
		return &unusableZnodeError{path, err}
	}
	return nil
}

// unusableZnodeError reports that a znode is malformed, or that this broker is not permitted to write it.
type unusableZnodeError struct {
	path string
	err  error
}

func (e *unusableZnodeError) Error() string {
	return fmt.Sprintf("znode %s cannot be used: %v", e.path, e.err)
}
func (e *unusableZnodeError) Unwrap() error { return e.err }

// topicNodeOf returns the content of the znode that holds a topic's assignment.
func topicNodeOf(t *metadata.Topic) *topicNode {
	n := &topicNode{Version: 3, Partitions: map[string][]int32{}, Adding: map[string][]int32{}, Removing: map[string][]int32{}}
	if !t.ID.IsZero() {
		n.TopicID = t.ID.String()
	}
	for i, p := range t.Partitions {
		number := strconv.Itoa(i)
		n.Partitions[number] = p.Replicas
		if len(p.Adding) > 0 {
			n.Adding[number] = p.Adding
		}
		if len(p.Removing) > 0 {
			n.Removing[number] = p.Removing
		}
	}
	return n
}

func stateNodeOf(p *metadata.Partition, controllerEpoch int32) *stateNode {
	return &stateNode{ControllerEpoch: controllerEpoch, Leader: p.Leader, Version: 1, LeaderEpoch: p.LeaderEpoch, ISR: p.ISR, Recovery: int8(p.Recovery)}
}

func brokerNodeOf(r *metadata.BrokerRegistration, timestampMs int64) *brokerNode {
	n := &brokerNode{Features: map[string]any{}, Protocols: map[string]string{}, Rack: r.Rack, JMXPort: -1, Port: -1, Version: 5, Program: program,
		Timestamp: strconv.FormatInt(timestampMs, 10)}
	for _, e := range r.Endpoints {
		host := e.Host
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		n.Endpoints = append(n.Endpoints, fmt.Sprintf("%s://%s:%d", e.Name, host, e.Port))
		n.Protocols[e.Name] = e.SecurityProtocol.String()
		if n.Host == nil && e.SecurityProtocol == metadata.Plaintext {
			n.Host, n.Port = &e.Host, e.Port
		}
	}
	return n
}

// brokerOf reads the znode of a broker. Brokers of the oldest versions have one plaintext listener and no
// list of endpoints.
func brokerOf(path string, id int32, data []byte) (broker *metadata.Broker, isOurs bool, err error) {
	var n brokerNode
	if err := decode(path, data, &n); err != nil {
		return nil, false, err
	}
	b := &metadata.Broker{ID: id, Rack: n.Rack}
	if len(n.Endpoints) == 0 && n.Host != nil {
		b.Endpoints = []metadata.Endpoint{{Name: "PLAINTEXT", Host: *n.Host, Port: n.Port}}
	}
	for _, text := range n.Endpoints {
		name, address, _ := strings.Cut(text, "://")
		host, port, err := net.SplitHostPort(address)
		number, notNumber := strconv.ParseInt(port, 10, 32)
		if err != nil || notNumber != nil {
			return nil, false, &unusableZnodeError{path, fmt.Errorf("it has the endpoint %q", text)}
		}
		protocolName := cmp.Or(n.Protocols[name], name)
		b.Endpoints = append(b.Endpoints, metadata.Endpoint{Name: name, Host: host, Port: int32(number), SecurityProtocol: securityProtocolOf(protocolName)})
	}
	return b, n.Program == program, nil
}

func securityProtocolOf(name string) metadata.SecurityProtocol {
	for p := metadata.Plaintext; p <= metadata.SASLSSL; p++ {
		if p.String() == name {
			return p
		}
	}
	return -1
}

// aclResource is a resource pattern that has ACLs. ZooKeeper has one znode per such pattern.
type aclResource struct {
	resourceType acl.ResourceType
	patternType  acl.PatternType
	name         string
}

func resourceOf(a *metadata.ACL) aclResource {
	return aclResource{resourceType: a.ResourceType, patternType: a.PatternType, name: a.ResourceName}
}

func (r aclResource) path() string {
	root := aclPath
	if r.patternType == acl.Prefixed {
		root = prefixedACLPath
	}
	return root + "/" + r.resourceType.Name() + "/" + r.name
}

// aclsOf parses the ACLs of a resource. ZooKeeper stores no ACL ids, so each id is computed from the ACL's content and is
// the same on every broker.
func aclsOf(r aclResource, data []byte) ([]metadata.ACL, error) {
	var n aclNode
	if err := decode(r.path(), data, &n); err != nil {
		return nil, err
	}
	if n.ACLs == nil {
		return nil, &unusableZnodeError{r.path(), errors.New("it has no list of ACLs")}
	}
	acls := make([]metadata.ACL, 0, len(n.ACLs))
	for _, e := range n.ACLs {
		a := metadata.ACL{ResourceType: r.resourceType, ResourceName: r.name, PatternType: r.patternType, Principal: e.Principal, Host: e.Host,
			Operation: acl.ParseOperation(e.Operation), Permission: acl.ParsePermission(e.Permission)}
		if a.Operation <= acl.AnyOperation || a.Permission <= acl.AnyPermission {
			return nil, &unusableZnodeError{r.path(), fmt.Errorf("it has an ACL with operation %q and permission %q", e.Operation, e.Permission)}
		}
		matchesNoClient := !strings.Contains(e.Principal, ":") || e.Host == ""
		if matchesNoClient && a.Permission == acl.Deny {
			return nil, &unusableZnodeError{r.path(), fmt.Errorf("it has a Deny for principal %q and host %q", e.Principal, e.Host)}
		}
		a.ID = aclID(&a)
		acls = append(acls, a)
	}
	return acls, nil
}

// aclNodeOf returns the content of the znode with the ACLs of one resource.
func aclNodeOf(acls []metadata.ACL) *aclNode {
	n := &aclNode{Version: 1}
	for _, a := range acls {
		n.ACLs = append(n.ACLs, aclEntry{Principal: a.Principal, Permission: a.Permission.Name(), Host: a.Host, Operation: a.Operation.Name()})
	}
	return n
}

func aclIDs(acls []metadata.ACL) map[protocol.UUID]bool {
	ids := make(map[protocol.UUID]bool, len(acls))
	for _, a := range acls {
		ids[a.ID] = true
	}
	return ids
}

func aclID(a *metadata.ACL) (id protocol.UUID) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %d %d %q %q %q", a.ResourceType, a.PatternType, a.Operation, a.Permission, a.ResourceName, a.Principal, a.Host))
	copy(id[:], sum[:])
	return id
}

// scramText formats a credential as it is stored in a user's config map.
func scramText(c *metadata.ScramCredential) string {
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("salt=%s,stored_key=%s,server_key=%s,iterations=%d", b64(c.Salt), b64(c.StoredKey), b64(c.ServerKey), c.Iterations)
}

func parseScram(user string, mechanism metadata.ScramMechanism, text string) (metadata.ScramCredential, error) {
	c := metadata.ScramCredential{User: user, Mechanism: mechanism}
	fields := map[string]string{}
	for _, field := range strings.Split(text, ",") {
		name, value, _ := strings.Cut(field, "=")
		fields[name] = value
	}
	for name, target := range map[string]*[]byte{"salt": &c.Salt, "stored_key": &c.StoredKey, "server_key": &c.ServerKey} {
		b, err := base64.StdEncoding.DecodeString(fields[name])
		if err != nil || len(b) == 0 {
			return c, fmt.Errorf("the SCRAM credential of user %q has no valid %s", user, name)
		}
		*target = b
	}
	iterations, err := strconv.ParseInt(fields["iterations"], 10, 32)
	if err != nil || iterations < 1 {
		return c, fmt.Errorf("the SCRAM credential of user %q has no valid iterations", user)
	}
	c.Iterations = int32(iterations)
	return c, nil
}

// scramMechanisms are the keys of SCRAM credentials in the config map of a user.
var scramMechanisms = map[string]metadata.ScramMechanism{"SCRAM-SHA-256": metadata.ScramSHA256, "SCRAM-SHA-512": metadata.ScramSHA512}

func tokenNodeOf(t *metadata.DelegationToken) *tokenNode {
	n := &tokenNode{Version: 3, Owner: escapeName(t.Owner), Requester: escapeName(t.Requester), Renewers: []string{}, IssueTimestamp: t.IssueTimestampMs,
		MaxTimestamp: t.MaxTimestampMs, ExpiryTimestamp: t.ExpiryTimestampMs, TokenID: t.ID}
	for _, r := range t.Renewers {
		n.Renewers = append(n.Renewers, escapeName(r))
	}
	return n
}

func tokenOf(path string, data []byte) (*metadata.DelegationTokenRecord, error) {
	var n tokenNode
	if err := decode(path, data, &n); err != nil {
		return nil, err
	}
	var failed error
	plain := func(s string) string {
		p, err := unescapeName(s)
		if err != nil {
			failed = err
		}
		return p
	}
	t := metadata.DelegationToken{ID: n.TokenID, Owner: plain(n.Owner), Requester: plain(n.Requester), IssueTimestampMs: n.IssueTimestamp,
		ExpiryTimestampMs: n.ExpiryTimestamp, MaxTimestampMs: n.MaxTimestamp}
	t.Requester = cmp.Or(t.Requester, t.Owner)
	for _, r := range n.Renewers {
		t.Renewers = append(t.Renewers, plain(r))
	}
	return &metadata.DelegationTokenRecord{DelegationToken: t}, failed
}
