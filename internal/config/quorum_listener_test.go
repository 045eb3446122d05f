package config

import (
	"strings"
	"testing"
)

const (
	threeVoters = "controller.quorum.voters=1@a:9093,2@b:9094,3@c:9093\n"
	withSecret  = "barnabas.cluster.secret=what the nodes of one cluster know\n"
)

func TestControllerListenerFollowsFromTheVoters(t *testing.T) {
	for _, tt := range []struct{ name, text, host string }{
		{"no listeners", "", ""},
		{"one for clients", "listeners=PLAINTEXT://10.0.0.2:9092\n", "10.0.0.2"},
		{"with TLS", "listeners=SSL://:9092\nsecurity.inter.broker.protocol=SSL\n", ""},
		{"bound and not named", "listeners=PLAINTEXT://:9092,CONTROLLER://:9094\n", ""},
	} {
		c, err := Load(Options{Overrides: strings.Split(strings.TrimSpace("node.id=2\n"+threeVoters+withSecret+tt.text), "\n"), SecureListeners: true})
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
			continue
		}
		list := c.Broker().Listeners
		l := list.Find("CONTROLLER")
		if len(list) != 2 || l == nil || !l.Controller || l.Advertised || l.Port != 9094 || l.Host != tt.host {
			t.Errorf("%s: %+v", tt.name, list)
		}
	}
	for _, text := range []string{"", "node.id=1\ncontroller.quorum.voters=1@a:9093\n", "zookeeper.connect=z\nbroker.id=2\n" + threeVoters} {
		if list := mustLoad(t, text).Broker().Listeners; len(list) != 1 {
			t.Errorf("%q: %+v", text, list)
		}
	}
}

// The pods of a StatefulSet share their settings, so they cannot have different process.roles.
func TestVotersAndSecretPrepareToLeaveZooKeeper(t *testing.T) {
	for _, id := range []string{"2", "4"} {
		const onZooKeeper = "zookeeper.connect=z\nnode.id="
		b := mustLoad(t, onZooKeeper+id+"\n"+threeVoters+withSecret).Broker()
		if !b.PreparesToLeaveZooKeeper() || b.Metadata.NoController != (id == "4") {
			t.Errorf("node %s: %+v, %+v", id, b.Listeners, b.Metadata)
		}
		for _, half := range []string{threeVoters, withSecret} {
			if mustLoad(t, onZooKeeper+id+"\n"+half).Broker().PreparesToLeaveZooKeeper() {
				t.Errorf("node %s prepares with only %s", id, half)
			}
		}
	}
}

// A node that the voters do not name is a broker without a vote, so that the configurations of all nodes can name the same voters.
func TestNodeThatIsNoVoterFollows(t *testing.T) {
	c := mustLoad(t, "node.id=4\n"+threeVoters+withSecret)
	if b := c.Broker(); len(b.Listeners) != 1 || !b.Metadata.NoController || b.Metadata.NoBroker || len(b.Metadata.Controllers) != 3 {
		t.Errorf("%+v, %+v", b.Listeners, b.Metadata)
	}
	if c := mustLoad(t, "node.id=3\n"+threeVoters+withSecret); c.Broker().Metadata.NoController {
		t.Error("a voter is no controller")
	}
}

func TestVotersWithoutAWayToReachThemAreRejected(t *testing.T) {
	for _, tt := range []struct{ text, says string }{
		{threeVoters + withSecret, "node.id must say"},
		{"node.id=1\n" + threeVoters, "barnabas.cluster.secret is not set"},
		{"node.id=1\nlisteners=PLAINTEXT://:9093\n" + threeVoters + withSecret, "a port of their own"},
		{"node.id=1\ncontroller.quorum.bootstrap.servers=a:9093\n" + withSecret, "Name all controllers in controller.quorum.voters"},
	} {
		if _, err := loadText(t, tt.text); err == nil || !strings.Contains(err.Error(), tt.says) {
			t.Errorf("%q: %v, want %q", tt.text, err, tt.says)
		}
	}
}
