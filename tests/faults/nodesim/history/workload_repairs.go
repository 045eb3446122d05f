//go:build nodesim

package history

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// In a history with a repair, the operator begins with a bare command, and adds what its output advises. No acknowledged record may
// be lost or skipped but those that a plan has named.

// firstRepairSeed is the first seed of these histories. Consecutive seeds take the repairs in turn.
const firstRepairSeed = 2_000_000_000_000

var repairs = []workload{
	{"accepted-loss", runAcceptedLoss},
	{"merge", runMerge},
	{"restore", runRestore},
	{"rehearsal", runRehearsal},
}

// chooseRepair leaves the shape one of its workloads, unless that would disturb the repair.
func (s *shape) chooseRepair(seed uint64) {
	s.Workloads = slices.DeleteFunc(s.Workloads[:1], func(name string) bool { return name == "undelete" || name == "mirror" })
	s.Workloads = append(s.Workloads, repairs[seed%uint64(len(repairs))].name)
}

// advisedFlags has what the operator adds to a command that asks for a flag.
var advisedFlags = []struct{ advice, flag string }{
	{"add --merge", "--merge rescue"},
	{"with --id and --merge", "--merge rescue"},
	{"with --partitioner", "--partitioner murmur2_random"},
	{"--key-file", "--key-file " + keyFile},
	{"needs --save-to", "--save-to lost"},
	{"add --save-in-clear", "--save-in-clear"},
	{"--no-acls", "--no-acls"},
	{"To append them, run the command again", "--partitioner murmur2_random"},
}

// follow runs a command until it succeeds without new advice, or prints one of the final texts. It then does so a second time, and
// returns the output that has ended the first.
func (s *site) follow(command string, final ...string) (first string) {
	line := command
	for round := range 2 {
		s.world.await("barnabas "+command, func() error {
			think()
			output, err := s.tryCommand(line)
			if round == 0 {
				first = output
			}
			for _, each := range someOf(len(advisedFlags), advisedFlags) {
				if strings.Contains(output, each.advice) && !strings.Contains(line, each.flag) {
					s.world.count("repairs: advice for " + strings.Fields(each.flag)[0])
					line += " " + each.flag
					return errors.New(output)
				}
			}
			if slices.ContainsFunc(final, func(text string) bool { return strings.Contains(output, text) }) {
				return nil
			}
			return err
		})
	}
	s.world.awaitAbandonedRequests(command)
	return first
}

// deleteTopic returns the id of the deleted topic.
func (l *ledger) deleteTopic() protocol.UUID {
	l.site.awaitMetadata()
	id := l.site.image().Topic(l.name).ID
	l.site.command("topic delete ledger --execute", "UNKNOWN_TOPIC_OR_PARTITION")
	l.awaitTopic(false)
	return id
}

func (l *ledger) awaitTopic(exists bool) {
	l.world.await("the metadata of the ledger", func() error {
		if (l.site.image().Topic(l.name) != nil) != exists {
			return errors.New("the command has had no effect")
		}
		return nil
	})
}

// shortenedRow matches a partition of a plan whose files no broker has. Brokers remove expired files one by one, so a plan that
// still counts some can name a later end than the undelete gets.
var shortenedRow = regexp.MustCompile(`(?m)^ *\d+ +\d+ +\d+ .* - +may lack records$`)

// runAcceptedLoss undeletes a tiered topic after its files have expired.
func runAcceptedLoss(w *world) {
	s := w.east
	s.command("config set cluster barnabas.undelete.window.ms=1000")
	l := s.newLedger("remote.storage.enable=true", "retention.ms=-1")
	l.use()
	time.Sleep(rand.N(15 * time.Second))
	if !oneIn(4) {
		s.command("topic alter ledger --config remote.log.copy.disable=true --execute")
	}
	l.use()
	w.allowFaults()
	l.deleteTopic()
	time.Sleep(between(3*time.Second, 15*time.Second))
	var rows []string
	w.await("the plan of the loss", func() error {
		plan, _ := s.tryCommand("topic undelete ledger")
		if rows = shortenedRow.FindAllString(plan, -1); len(rows) < int(l.partitions) || !strings.Contains(plan, "--accept-loss") {
			return errors.New(plan)
		}
		return nil
	})
	for _, row := range rows {
		var end position
		_, err := fmt.Sscan(row, &end.partition, new(int64), &end.offset)
		w.must(err)
		l.giveUp(func(at position) bool { return at.partition == end.partition && at.offset >= end.offset })
	}
	s.follow("topic undelete ledger --accept-loss --execute")
	l.settle()
	w.count("repairs: accepted losses")
}

// runMerge has another topic take the name, which may be deleted too. The operator tries to undelete both, in any order.
func runMerge(w *world) {
	const loss, rejection = "may lack records", "was undeleted itself"
	s := w.east
	l := s.newLedger()
	l.use()
	l.use()
	original, ofOriginal := l.deleteTopic(), maps.Clone(l.owed)
	l.partitions = oneOf(1, w.Partitions, w.Partitions+1)
	s.command(fmt.Sprint("topic create --if-not-exists ledger --partitions ", l.partitions))
	l.produce(5)
	l.partitions = w.Partitions
	other := s.image().Topic(l.name).ID
	ids, isMerged := []protocol.UUID{original, other}, !oneIn(3)
	if !isMerged {
		l.deleteTopic()
		ids, l.owed = someOf(2, ids), ofOriginal // the other topic has to stay among the deleted ones
	}
	w.allowFaults()
	hasLostFiles := false // a full disk takes the files of deleted topics
	undelete := func(id protocol.UUID) {
		w.await("the files of the ledger", func() error {
			output := s.follow(fmt.Sprintf("topic undelete ledger --id=%s --execute", id), loss, rejection)
			if !strings.Contains(output, loss) {
				return nil
			}
			hasLostFiles = hasLostFiles || slices.ContainsFunc(s.brokers, func(m *machine) bool { return !m.fullUntil.IsZero() })
			if hasLostFiles {
				return nil
			}
			return errors.New(output)
		})
	}
	for _, id := range ids {
		undelete(id)
	}
	if ids[0] != original && !hasLostFiles && s.image().TopicByID(original) == nil { // the guide's step after the rejection
		l.deleteTopic()
		undelete(original)
	}
	if hasLostFiles {
		return
	}
	l.awaitTopic(true)
	if image := s.image(); image.TopicByID(original) == nil || (!isMerged && image.DeletedTopic(other) == nil) {
		w.fail("the advice has replaced the original topic, or purged the other one")
	}
	l.settle()
	w.count("repairs: merges")
}

// runRestore restores a deleted topic from a backup, in which the records get lower offsets.
func runRestore(w *world) {
	s := w.east
	l := s.newLedger()
	l.use()
	if oneIn(2) {
		s.command("topic delete-records ledger --partitions 0 --before-offset 1 --execute")
		l.giveUp(func(at position) bool { return at == position{} })
	}
	l.use()
	var dir string
	w.await("the backup", func() error {
		dir = fmt.Sprint("backup-", rand.Int())
		line := "backup " + dir + " ledger"
		if w.Encrypted {
			line += " --key-file " + keyFile
		}
		_, err := s.tryCommand(line)
		return err
	})
	saved := maps.Clone(l.owed)
	l.use()
	l.owed = saved
	l.deleteTopic()
	w.allowFaults()
	s.follow("restore " + dir + " ledger --execute")
	l.settle()
	w.count("repairs: restores")
}

// runRehearsal fails over, lets groups work at the second site, and takes that back. The next switch reuses their offsets.
func runRehearsal(w *world) {
	east, west := w.east, w.west
	l := east.newLedger()
	awaitCopy := func() {
		clear(l.log)
		for each, at := range l.owed {
			l.log[at] = each
		}
		w.await("the copy", func() error { return l.checkCopied(west) })
	}
	l.use()
	west.command("mirror create east ledger --refresh 2s --execute --group "+oneOf("!*", "ledger --group clerks")+" --from "+east.bootstrap(), "exists")
	awaitCopy()
	west.follow("mirror failover east --execute")
	l.site = west
	l.use()
	w.allowFaults()
	west.follow("mirror undo east --execute", "the topics follow the source, but")
	l.checkSaved(l.giveUp(func(at position) bool { return at.offset >= l.end(at.partition) }))
	l.site = east
	l.produce(10)
	west.awaitMetadata()
	awaitCopy()
	west.follow("mirror failover east --execute")
	west.command("mirror delete east", "does not exist")
	l.site = west
	l.settle()
	w.count("repairs: rehearsals")
}

// allowFaults ends the preparation of a repair, so that the faults meet its commands.
func (w *world) allowFaults() {
	close(w.prepared)
	time.Sleep(rand.N(15 * time.Second))
}
