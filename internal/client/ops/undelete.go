package ops

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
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
	reports, unreported := collectReports(client, brokers, func(broker kmsg.Requestor) (map[string]adminapi.TopicUsers, error) {
		all := map[string]adminapi.TopicUsers{}
		for names := range slices.Chunk(topics, adminapi.MaxTopics) {
			some, err := adminapi.UsersOfTopics.Call(ctx, broker, adminapi.Topics{Names: names})
			if err != nil {
				return nil, err
			}
			maps.Copy(all, some)
		}
		return all, nil
	})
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
	reports, unreported := collectReports(client, brokers, func(broker kmsg.Requestor) ([]adminapi.KeptPosition, error) {
		return adminapi.KeptPositions.All(ctx, broker, adminapi.DeletedTopicID{ID: id})
	})
	all := []adminapi.KeptPosition{}
	for _, report := range reports {
		all = append(all, report...)
	}
	slices.SortFunc(all, func(a, b adminapi.KeptPosition) int { return strings.Compare(a.Group, b.Group) })
	return all, unreported
}

// UndeleteTopic brings a deleted topic back, or says what that would do.
func (a *Admin) UndeleteTopic(ctx context.Context, in adminapi.TopicUndelete) (adminapi.UndeletePlan, error) {
	plan, err := adminapi.UndeleteTopic.Call(ctx, a.target, in)
	return plan, wrapCallError(err, "cannot undelete topic "+in.Name)
}

// UndeleteRecords brings the dropped records of a tiered topic back, or says what that would do.
func (a *Admin) UndeleteRecords(ctx context.Context, in adminapi.RecordsUndelete) (adminapi.RecordsUndeletePlan, error) {
	plan, err := adminapi.UndeleteRecords.Call(ctx, a.target, in)
	return plan, wrapCallError(err, "cannot undelete records of topic "+in.Topic)
}

// PurgeTopic deletes what the cluster keeps of a deleted topic.
func (a *Admin) PurgeTopic(ctx context.Context, in adminapi.TopicPurge) (adminapi.PurgeResult, error) {
	result, err := adminapi.PurgeTopic.Call(ctx, a.target, in)
	return result, wrapCallError(err, "cannot purge topic "+in.Name)
}
