package migrate

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/zkstore"
)

// isListening reports whether a broker takes connections on all its listeners.
func isListening(ctx context.Context, b *metadata.Broker) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, e := range b.Endpoints {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
		if err != nil {
			return false
		}
		conn.Close()
	}
	return true
}

// replicaCounts counts the replicas on one broker: in total, those that are in sync, and those that are the only replica of their
// partition.
type replicaCounts struct{ all, inSync, alone int }

// describeMigrationPlan describes the state of the migration and its next step, and reports whether that step can be taken now.
func describeMigrationPlan(ctx context.Context, m *zkstore.Metadata, isListening func(context.Context, *metadata.Broker) bool) (text string, isReady bool) {
	var out strings.Builder
	fmt.Fprintf(&out, "%s\n", summaryLine(m))
	if err := checkNoTieredTopics(m.Image); err != nil {
		fmt.Fprintf(&out, "Stop: %v.\n", err)
		return out.String(), false
	}
	switch m.Move.State {
	case zkstore.MoveCommitted:
		return out.String() + afterMoveText, true
	case zkstore.MoveFrozen:
		return out.String() + frozenText, false
	}
	counts := map[int32]*replicaCounts{}
	behind, firstBehind := 0, ""
	for t := range m.Image.Topics() {
		for i, p := range t.Partitions {
			for _, id := range p.Replicas {
				if counts[id] == nil {
					counts[id] = &replicaCounts{}
				}
				counts[id].all++
				if p.InISR(id) {
					counts[id].inSync++
				}
				if len(p.Replicas) == 1 {
					counts[id].alone++
				}
			}
			if len(p.ISR) < len(p.Replicas) {
				behind++
				if behind == 1 {
					firstBehind = fmt.Sprintf("%s-%d, in sync %v of %v", t.Name, i, p.ISR, p.Replicas)
				}
			}
		}
	}
	if len(m.Brokers) == 0 && m.Controller < 0 {
		if len(m.Unfinished) > 0 {
			fmt.Fprintf(&out, "All brokers have stopped, but something is unfinished. Next: start them again, until this is done:\n  %s\n",
				strings.Join(m.Unfinished, "\n  "))
			return out.String(), false
		}
		out.WriteString("All brokers have stopped. Next: barnabas migrate copy, or start them again.\n")
		return out.String(), true
	}
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nBROKER\tPROGRAM\tCONTROLLER\tLISTENS\tREPLICAS IN SYNC")
	var apache, silent []int32
	for _, b := range m.Brokers {
		program := "Barnabas"
		if !b.IsOurs {
			program, apache = "Apache Kafka", append(apache, b.ID)
		}
		listens := isListening(ctx, b.Broker)
		if !listens {
			silent = append(silent, b.ID)
		}
		if counts[b.ID] == nil {
			counts[b.ID] = &replicaCounts{}
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%d of %d\n", b.ID, program, yesOrNo(b.ID == m.Controller), yesOrNo(listens), counts[b.ID].inSync, counts[b.ID].all)
	}
	_ = table.Flush()
	missing := ops.Without(slices.Sorted(maps.Keys(counts)), brokerIDs(m))
	out.WriteString("\n")
	switch {
	case len(missing) > 0:
		fmt.Fprintf(&out, "Wait: brokers %d have partitions but are not running. Start them, and run this command again.\n", missing)
	case len(silent) > 0:
		fmt.Fprintf(&out, "Wait: brokers %s do not accept connections. Run this command again when they do.\n", ops.JoinIDs(silent, ", "))
	case behind > 0:
		fmt.Fprintf(&out, "Wait: %d partitions are not in sync on all their brokers, the first is %s. Run this command again later.\n", behind, firstBehind)
	case m.Controller < 0:
		out.WriteString("Wait: there is no controller. Run this command again later.\n")
	case len(apache) == 0:
		next, isReady := describeLeaving(m)
		return out.String() + "All brokers are Barnabas. You can keep running this way.\n" + next, isReady
	default:
		next := apache[0]
		if next == m.Controller && len(apache) > 1 {
			next = apache[1] // replace the controller last, so that the role moves only once
		}
		fmt.Fprintf(&out, "Next: replace broker %d. Stop Apache Kafka there, "+
			"start Barnabas with the same server.properties and data directories, and run this command again.\n", next)
		if n := counts[next].alone; n > 0 {
			fmt.Fprintf(&out, "While it is stopped, %d partitions that have no other replica are unavailable.\n", n)
		}
		fmt.Fprintf(&out, "To go back: stop Barnabas there and start Apache Kafka again.\n")
		return out.String(), true
	}
	return out.String(), false
}

func yesOrNo(is bool) string {
	if is {
		return "yes"
	}
	return "no"
}

// brokerIDs returns the ids of the brokers that are registered in ZooKeeper.
func brokerIDs(m *zkstore.Metadata) (ids []int32) {
	for _, b := range m.Brokers {
		ids = append(ids, b.ID)
	}
	return ids
}

// summaryLine returns one line that counts the cluster's topics, users, ACLs, quotas and tokens.
func summaryLine(m *zkstore.Metadata) string {
	users := map[string]bool{}
	for c := range m.Image.ScramCredentials() {
		users[c.User] = true
	}
	acls, quotas, tokens := slices.Collect(m.Image.ACLs()), maps.Collect(m.Image.AllQuotas()), slices.Collect(m.Image.DelegationTokens())
	return fmt.Sprintf("Cluster %s in ZooKeeper: %d topics with %d partitions, %d users, %d ACLs, quotas of %d entities, %d delegation tokens.",
		m.Image.ClusterID(), m.Image.TopicCount(), m.Image.PartitionCount(), len(users), len(acls), len(quotas), len(tokens))
}
