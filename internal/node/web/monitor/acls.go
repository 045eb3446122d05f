package monitor

import (
	"encoding/json"
	"net/http"
)

// unusedACL is the JSON form of an ACL. Its values are spelled as in Kafka's command-line tools.
type unusedACL struct {
	ResourceType string `json:"resourceType"`
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"`
	Principal    string `json:"principal"`
	Permission   string `json:"permission"`
	Operation    string `json:"operation"`
	Host         string `json:"host"`
}

// unusedACLs responds with a list of the unused ACLs in JSON.
func (s *Server) unusedACLs(w http.ResponseWriter, _ *http.Request) {
	b := s.broker.Load()
	if b == nil {
		http.Error(w, "the broker is starting", http.StatusServiceUnavailable)
		return
	}
	list := []unusedACL{}
	for _, a := range (*b).UnusedACLs() {
		list = append(list, unusedACL{ResourceType: a.ResourceType.Name(), ResourceName: a.ResourceName,
			PatternType: a.PatternType.Name(), Principal: a.Principal, Permission: a.Permission.Name(), Operation: a.Operation.Name(), Host: a.Host})
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(list) // the client may have gone
}
