package ops

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// DeletedTopics returns the topics that can be undeleted, by name and then by the time of their deletion. Without names it returns
// all. The result is never nil.
func DeletedTopics(ctx context.Context, broker kmsg.Requestor, names ...string) ([]adminapi.DeletedTopic, error) {
	return listDeletedTopics(ctx, broker, adminapi.DeletedTopicsQuestion{}, names)
}

// CurrentDeletedTopics is [DeletedTopics] for a command that decides by the result. It fails at a broker whose metadata may be old.
func (a *Admin) CurrentDeletedTopics(ctx context.Context, names ...string) ([]adminapi.DeletedTopic, error) {
	return listDeletedTopics(ctx, a.target, adminapi.DeletedTopicsQuestion{MustBeCurrent: true}, names)
}

// PurgeableTopics is [Admin.CurrentDeletedTopics] with the topics of which only objects may be left. It may return further names.
func (a *Admin) PurgeableTopics(ctx context.Context, names ...string) ([]adminapi.DeletedTopic, error) {
	question := adminapi.DeletedTopicsQuestion{MustBeCurrent: true}
	if len(names) <= adminapi.MaxTopics {
		question.Names = names
	}
	deleted, err := adminapi.PurgeableTopics.All(ctx, a.target, question)
	if errors.Is(err, adminapi.ErrNotSupported) {
		return a.CurrentDeletedTopics(ctx, names...)
	}
	return deleted, wrapCallError(err, "cannot list the deleted topics")
}

func listDeletedTopics(ctx context.Context, broker kmsg.Requestor, question adminapi.DeletedTopicsQuestion, names []string) ([]adminapi.DeletedTopic, error) {
	if len(names) <= adminapi.MaxTopics {
		question.Names = names
	}
	deleted, err := adminapi.DeletedTopics.All(ctx, broker, question)
	sorted := slices.Sorted(slices.Values(names))
	deleted = slices.DeleteFunc(deleted, func(d adminapi.DeletedTopic) bool {
		_, isNamed := slices.BinarySearch(sorted, d.Name)
		return !isNamed && len(names) > 0
	})
	return append([]adminapi.DeletedTopic{}, deleted...), wrapCallError(err, "cannot list the deleted topics")
}

// DeletedTopics is the function of that name.
func (a *Admin) DeletedTopics(ctx context.Context, names ...string) ([]adminapi.DeletedTopic, error) {
	return DeletedTopics(ctx, a.target, names...)
}

// KeptUntil says until when the files and the remote records of a deleted topic can come back. remote is empty unless it was tiered.
func KeptUntil(d adminapi.DeletedTopic, formatTime func(ms int64) string) (files, remote string) {
	files = formatTime(d.LocalExpiryMs)
	switch {
	case d.IsLost:
		return "gone", "gone"
	case d.Incomplete == d.Partitions:
		files = "on no running broker"
	case d.Incomplete > 0:
		files += ", but not of " + FormatCount(d.Incomplete, "partition")
	}
	if d.IsTiered {
		remote = formatTime(d.ExpiryMs)
	}
	return files, remote
}

// TopicUsers is the sum of the brokers' reports on a topic.
type TopicUsers adminapi.TopicUsers

// FindUsers returns the users of those of the topics that exist.
func FindUsers(ctx context.Context, client Client, brokers []int32, topics []string) (map[string]TopicUsers, Unreported) {
	reports, unreported := CollectReports(ctx, client, brokers, forAnyTopics(adminapi.UsersOfTopics), topics)
	sums := map[string]TopicUsers{}
	for _, report := range reports {
		for name, u := range report {
			if sum, exists := sums[name]; exists {
				u = addUsers(u, sum)
			}
			sums[name] = TopicUsers(u)
		}
	}
	return sums, unreported
}

// disconnectWait is the time in which a broker notices that a client has ended.
const disconnectWait = 300 * time.Millisecond

// FindSettledUsers is [FindUsers] before a change. A script often stops a client and changes its topic at once, so it asks a
// second time if a topic seems to be in use. It warns of brokers that do not respond.
func FindSettledUsers(ctx context.Context, client Client, brokers []int32, topics []string) (map[string]TopicUsers, []Warning) {
	ctx, cancel := context.WithTimeout(ctx, timeForDetails(ctx))
	defer cancel()
	users, unreported := FindUsers(ctx, client, brokers, topics)
	if len(unreported) == 0 && slices.ContainsFunc(topics, func(name string) bool { return len(users[name].Names()) > 0 }) {
		_ = pace.Sleep(ctx, disconnectWait) // if the context ends, the next call fails, and the first result stays
		if again, failed := FindUsers(ctx, client, brokers, topics); len(failed) == 0 {
			users = again
		}
	}
	if err := unreported.Err(); err != nil && !errors.Is(err, adminapi.ErrNotSupported) {
		return users, []Warning{notice(WarnUnchecked, "", "not all users of the topics are known: %v", err)}
	}
	return users, nil
}

func addUsers(u adminapi.TopicUsers, other TopicUsers) adminapi.TopicUsers {
	clients, hasMore := trafficapi.SumTopicClients(append(u.Clients, other.Clients...))
	u.Clients, u.Groups = clients, slices.Compact(slices.Sorted(slices.Values(append(u.Groups, other.Groups...))))
	u.HasOthers = u.HasOthers || other.HasOthers || hasMore
	u.IsUndeleted = u.IsUndeleted || other.IsUndeleted
	u.KeptMs, u.LacksRoom = min(u.KeptMs, other.KeptMs), u.LacksRoom || other.LacksRoom
	if u.Creator == nil || (other.Creator != nil && other.Creator.TimeMs < u.Creator.TimeMs) {
		u.Creator = other.Creator
	}
	return u
}

// Names returns a phrase for each user. It is empty if the topic is not in use. Clients choose parts of the text.
func (u TopicUsers) Names() (names []string) {
	for _, c := range u.Clients {
		role := "consumer "
		if c.Writes {
			role = "producer "
		}
		names = append(names, role+FormatClient(c.Name))
	}
	for _, id := range u.Groups {
		names = append(names, "group "+id)
	}
	if u.HasOthers {
		names = append(names, "clients or groups that are not shown")
	}
	return names
}

// Prospect says whether the topic can come back after a deletion. It follows the name of the topic in a sentence.
func (u TopicUsers) Prospect() string {
	switch {
	case u.KeptMs <= 0:
		return "cannot be undeleted"
	case u.LacksRoom:
		return "may lose its files at once, because a disk is nearly full"
	}
	return "can be undeleted for " + FormatDuration(time.Duration(u.KeptMs)*time.Millisecond) + ", unless a disk runs short"
}

// FormatClient returns the id, the principal and the host of a client.
func FormatClient(n trafficapi.Name) string {
	return n.ClientID + " (" + n.Principal + " at " + n.Host + ")"
}

// KeptPositions returns where the groups continue if a deleted topic comes back, sorted by group.
func KeptPositions(ctx context.Context, client Client, brokers []int32, id string) ([]adminapi.KeptPosition, Unreported) {
	reports, unreported := CollectReports(ctx, client, brokers, adminapi.KeptPositions.All, adminapi.DeletedTopicID{ID: id})
	all := []adminapi.KeptPosition{}
	for _, report := range reports {
		all = append(all, report...)
	}
	slices.SortFunc(all, func(a, b adminapi.KeptPosition) int { return strings.Compare(a.Group, b.Group) })
	return all, unreported
}

// UndeleteTopic brings a deleted topic back, or says what that would do; see [PlanUndelete].
func UndeleteTopic(ctx context.Context, client Client, in adminapi.TopicUndelete) (adminapi.UndeletePlan, error) {
	plan, err := adminapi.UndeleteTopic.Call(ctx, client, in)
	return plan, wrapCallError(err, "cannot undelete topic "+in.Name)
}

// Undeletion is a plan that brings a deleted topic back.
type Undeletion struct {
	*Plan
	adminapi.UndeletePlan     // what comes back; after the execution, what has come back
	Incomplete            int // how many partitions may lack records
}

// PlanUndelete plans to bring a deleted topic back. It needs a confirmation if a partition may lack records.
func PlanUndelete(ctx context.Context, client Client, in adminapi.TopicUndelete) (*Undeletion, error) {
	p := &Undeletion{Plan: &Plan{}}
	var err error
	in.ValidateOnly = true
	if p.UndeletePlan, err = UndeleteTopic(ctx, client, in); err != nil {
		return nil, err
	}
	for _, partition := range p.Partitions {
		if !partition.IsComplete {
			p.Incomplete++
		}
	}
	p.dependOn(in.ID, p.Incomplete)
	if p.Incomplete > 0 {
		p.Warnings = append(p.Warnings, risk(WarnLacksRecords, in.Name, "%s of topic %s may lack records, whose offsets new records then get",
			FormatCount(p.Incomplete, "partition"), in.Name))
	}
	if len(p.AbsentBrokers) > 0 {
		p.Warnings = append(p.Warnings, notice(WarnUnchecked, in.Name, "no response from %s", incident.NameBrokers(p.AbsentBrokers)))
	}
	if p.AbortsTransactions {
		p.Warnings = append(p.Warnings,
			notice(WarnAbortsTransactions, in.Name, "transactions whose outcome is not known are aborted in this topic, also if their producers commit them"))
	}
	// Without a warning, the user has accepted no loss. The broker then rejects the request if files have gone since the plan.
	in.ValidateOnly, in.AcceptLoss = false, in.AcceptLoss || p.Incomplete > 0
	p.addEffect(in.Name, "undelete topic "+in.Name, func(ctx context.Context, client Client) error {
		done, err := UndeleteTopic(ctx, client, in)
		if err != nil {
			return err
		}
		p.UndeletePlan = done
		// Each broker catches up before it responds. So a consumer that starts after the undelete finds its position.
		brokers, _ := BrokerIDs(ctx, client)
		_, _ = FindUsers(ctx, client, brokers, []string{in.Name})
		return nil
	})
	return p, nil
}

// UndeleteRecords brings the dropped records of a tiered topic back, or says what that would do.
func (a *Admin) UndeleteRecords(ctx context.Context, in adminapi.RecordsUndelete) (adminapi.RecordsUndeletePlan, error) {
	plan, err := adminapi.UndeleteRecords.Call(ctx, a.target, in)
	return plan, wrapCallError(err, "cannot undelete records of topic "+in.Topic)
}

// PurgeTopics deletes what the cluster keeps of deleted topics, and returns the result and the error of each. The last one waits for the
// deletion of the objects. If the outcome of a request is unknown, the rest is left out, and there is one further error for all of it.
func PurgeTopics(ctx context.Context, to kmsg.Requestor, topics []adminapi.DeletedTopic) ([]adminapi.PurgeResult, []error) {
	results, errs := make([]adminapi.PurgeResult, len(topics)), make([]error, len(topics))
	last := len(topics) - 1
	purge := func(i int, t adminapi.DeletedTopic) error {
		result, err := adminapi.PurgeTopic.Call(ctx, to, adminapi.TopicPurge{ID: t.ID, Name: t.Name, AwaitsObjects: i == last})
		results[i], errs[i] = result, wrapCallError(err, "cannot purge topic "+t.Name)
		if OutcomeOf(errs[i]) == Unknown {
			return errs[i]
		}
		return nil // a rejection concerns only this topic
	}
	if last < 0 {
		return nil, nil
	}
	begun := Concurrently(topics[:last], purge)
	if cmp.Or(begun...) != nil {
		count := len(begun)
		rest := reject("cannot purge the last "+FormatCount(len(topics)-count, "topic")+", from "+topics[count].Name+" on", "an earlier purge has failed")
		return results[:count], append(errs[:count], rest)
	}
	_ = purge(last, topics[last]) // errs has the error
	return results, errs
}
