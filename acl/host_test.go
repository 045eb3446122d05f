package acl

import "testing"

// The errors are those of Apache Kafka 4.4.
func TestHostsThatCannotBeStored(t *testing.T) {
	for host, ok := range map[string]bool{
		"*": true, "10.0.0.1": true, "10.0.0.0/8": true, "10.1.2.3/8": true, "2001:db8::/32": true, "example.org": true,
		"": false, "host/8": false, "10.0.0/8": false, "10.0.0.0/33": false, "::ffff:10.0.0.0/104": false, "10.0.0.0/": false,
	} {
		b := Binding{ResourceType: TopicResource, ResourceName: "t", PatternType: Literal, Principal: "User:a", Host: host, Operation: Read, Permission: Allow}
		if err := b.Validate(); (err == nil) != ok {
			t.Errorf("%q: %v", host, err)
		}
	}
}
