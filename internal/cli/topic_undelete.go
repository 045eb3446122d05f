package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/replay"
	"github.com/barnabas-broker/barnabas/metadata"
)

type undeleteFlags struct {
	id, since, mergeDir string
	regex, acceptLoss   bool
	key                 keyFlags
	partitioner         replay.Partitioner
}

func topicUndeleteCommand() *command {
	var o undeleteFlags
	return &command{
		name: "undelete", args: "TOPIC...", minArgs: 1, maxArgs: -1, summary: "Bring back deleted topics, or the dropped records of tiered ones",
		detail: `
Each TOPIC is a name or a pattern, as for 'topic delete'. The command shows what each partition gets back and where each
group continues, and changes nothing without --execute. It needs Alter on the cluster, and Describe on the cluster and on
the topic. --merge also needs Read, Write, Delete and DescribeConfigs on the topic. docs/guides/undelete.md has more.`,
		previews: true,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&o.regex, "regex", 'r', "each TOPIC is a regular expression for whole names")
			f.String(&o.id, "id", 0, "ID", "the id of the deleted topic, if several have its name")
			f.NotEmpty()
			f.Bool(&o.acceptLoss, "accept-loss", 0, "also if a partition may lack records")
			f.String(&o.mergeDir, "merge", 0, "DIR", "replace a topic that has taken the name, save its records in DIR, and append those that the plan names")
			f.NotURL()
			f.NotEmpty()
			f.Add("partitioner", 0, "NAME", "how the producers choose the partition of a key, if the two topics differ in partitions", func(s string) (err error) {
				o.partitioner, err = replay.ParsePartitioner(s)
				return err
			})
			o.key.addTo(f, "encrypt the records in DIR with the first key of this file; needed for encrypted topics")
			f.String(&o.since, "since", 0, "TIME", "bring back the remote records that a live topic has dropped after this time (2026-01-31T12:00:00Z, -1h)")
			f.NotEmpty()
		},
		run: func(e *env, args []string) error {
			names, patterns, err := parseTopicPatterns(args, o.regex)
			isSingle := len(names) == 1 && len(patterns) == 0
			switch {
			case err != nil:
				return err
			case o.since != "" && (o.id != "" || o.acceptLoss || o.mergeDir != ""):
				return cmdline.Usagef("--id, --accept-loss and --merge are for a deleted topic, and --since is for one that exists")
			case o.id != "" && !isSingle:
				return cmdline.Usagef("--id needs the name of exactly one topic")
			case o.key != keyFlags{} && o.mergeDir == "":
				return cmdline.Usagef("only --merge needs a key")
			case o.partitioner != "" && o.mergeDir == "":
				return cmdline.Usagef("only --merge needs a partitioner")
			case o.partitioner == replay.Keep || o.partitioner == "random":
				return cmdline.Usagef("--merge needs a partitioner that goes by the key")
			}
			return e.withQueuingAdmin(func(ctx context.Context, a *admin) error {
				plan := o.planTopics
				if o.since != "" {
					plan = o.planRecords
				}
				all, err := plan(ctx, a, names, patterns)
				if err != nil {
					return err
				}
				return showOrExecute(a, all, isSingle, o.mergeDir != "" || o.since != "")
			})
		},
	}
}

// undeletion is the plan for one name.
type undeletion interface {
	hasWork() bool
	obstacle(execute bool) error // why the plan cannot be executed, or nil
	execute(a *admin) error
	writeTo(w io.Writer)
}

// showOrExecute executes no plan while one has an obstacle. isSlow says that the plans copy records or read the object store, and
// so cannot share a connection.
func showOrExecute(a *admin, all []undeletion, isSingle, isSlow bool) (err error) {
	for _, u := range all {
		err = errors.Join(err, u.obstacle(a.execute))
	}
	execute := func(_ int, u undeletion) error {
		if !u.hasWork() {
			return nil
		}
		return u.execute(a)
	}
	switch {
	case !a.execute || err != nil:
	case isSlow:
		for i := 0; i < len(all) && err == nil; i++ {
			err = execute(i, all[i])
		}
	default:
		err = errors.Join(ops.Concurrently(all, execute)...)
	}
	var result any = all
	if isSingle {
		result = all[0]
	}
	return errors.Join(err, a.showChange(result, asSections(all, undeletion.writeTo), err == nil && slices.ContainsFunc(all, undeletion.hasWork)))
}

// findDeleted returns the deleted topics by name, the oldest deletion first. With a pattern it returns all.
func findDeleted(ctx context.Context, list func(context.Context, ...string) ([]adminapi.DeletedTopic, error), names []string,
	patterns []topicPattern) (map[string][]adminapi.DeletedTopic, error) {
	if len(patterns) > 0 {
		names = nil
	}
	deleted, err := list(ctx, names...)
	byName := map[string][]adminapi.DeletedTopic{}
	for _, d := range deleted {
		byName[d.Name] = append(byName[d.Name], d)
	}
	return byName, err
}

// topicUndeletion is the result of `topic undelete` for a deleted topic.
type topicUndeletion struct {
	Name    string                  `json:"name"`
	Deleted adminapi.DeletedTopic   `json:"deleted,omitzero"`       // zero if the topic has come back already
	Others  []adminapi.DeletedTopic `json:"otherDeleted,omitempty"` // they have the name too, and stay deleted
	Taken   *takenName              `json:"nameTakenBy,omitempty"`
	Merged  *backup.MergeResult     `json:"merged,omitempty"`
	adminapi.UndeletePlan
	Groups   []adminapi.KeptPosition `json:"groups"`
	Lowered  []string                `json:"lowered,omitempty"`
	Access   []string                `json:"access"` // who may read the topic
	Executed bool                    `json:"executed"`

	flags      *undeleteFlags
	brokers    []int32
	unreported error           // why Groups may lack some
	users      []string        // of the live topic
	merge      *backup.Merge   // nil without --merge
	change     *ops.Undeletion // nil if the topic has come back already
}

func (o *undeleteFlags) planTopics(ctx context.Context, a *admin, names []string, patterns []topicPattern) (all []undeletion, _ error) {
	deleted, err := findDeleted(ctx, a.CurrentDeletedTopics, names, patterns)
	if err != nil {
		return nil, err
	}
	names, unmatched := selectTopics(names, patterns, slices.Collect(maps.Keys(deleted)))
	if len(unmatched) > 0 {
		return nil, &session.Failure{What: "nothing was changed", Why: "no deleted topic matches " + strings.Join(unmatched, ", ")}
	}
	users, err := findUsers(ctx, a, names)
	if err != nil {
		return nil, err
	}
	m, err := a.Metadata(ctx, names...)
	if err != nil {
		return nil, session.WrapFailure(err, "cannot read %s", abbreviateNames(names))
	}
	ring, err := o.key.read(ctx)
	if err != nil {
		return nil, err
	}
	var plans []*topicUndeletion
	for _, name := range names {
		u := &topicUndeletion{Name: name, Others: deleted[name], flags: o, brokers: m.Brokers.NodeIDs(), users: users[name].Names()}
		if o.mergeDir != "" {
			if u.merge, err = backup.OpenMerge(&backup.Cluster{Client: a.Raw, Timeout: a.Timeout}, o.mergeDir, name, ring); err != nil {
				return nil, backupFailure(err)
			}
		}
		plans = append(plans, u)
	}
	errs := ops.Concurrently(plans, func(_ int, u *topicUndeletion) error { return u.plan(a, m.Topics[u.Name], users[u.Name]) })
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	ctx, cancel := a.stepContext()
	defer cancel()
	filters := make([]acl.Filter, len(names))
	for i := range names {
		filters[i] = acl.Everything
		filters[i].ResourceType, filters[i].ResourceName, filters[i].PatternType = acl.TopicResource, &names[i], acl.MatchPattern
	}
	bindings, aclErr := ops.SelectACLs(ctx, a.AsClient(), filters)
	slices.SortFunc(bindings, func(x, y acl.Binding) int { return x.Compare(&y) })
	for i, u := range plans {
		if u.unreported != nil {
			printLine(a.Stderr, "warning: the plan may lack groups, whose positions come back too: %v", u.unreported)
		}
		if u.change != nil {
			u.Access = describeReadAccess(&filters[i], bindings, aclErr)
		}
		all = append(all, u)
	}
	return all, nil
}

const otherDeletedAdvice = "docs/guides/undelete.md says how to get the records of a second deleted topic."

// choose moves the topic that comes back from Others to Deleted. It takes none if the live topic is that one, so a second run
// does nothing else than the first. liveID is empty if no topic has the name.
func (u *topicUndeletion) choose(liveID string, isUndeleted bool) error {
	id := u.flags.id
	if u.merge.HasBegun() {
		if id != "" && id != u.merge.DeletedID {
			return &session.Failure{What: "cannot undelete topic " + u.Name, Why: u.flags.mergeDir + " has an unfinished merge into the topic " + u.merge.DeletedID}
		}
		id = u.merge.DeletedID
	}
	i := slices.IndexFunc(u.Others, func(d adminapi.DeletedTopic) bool { return id == "" || d.ID == id })
	switch {
	case isUndeleted && (id == "" || id == liveID):
		return nil
	case i < 0:
		return &session.Failure{What: "cannot undelete topic " + u.Name, Why: "no such deleted topic is kept",
			Advice: "`barnabas topic list --deleted` shows what can come back. The dropped records of a tiered topic need --since."}
	case id == "" && len(u.Others) > 1:
		return &session.Failure{What: fmt.Sprintf("%d deleted topics have the name %s", len(u.Others), u.Name),
			Advice: "Choose one with --id; `barnabas topic list --deleted` shows them. " + otherDeletedAdvice}
	}
	u.Deleted = u.Others[i]
	u.Others = slices.Delete(u.Others, i, i+1)
	return nil
}

func (u *topicUndeletion) plan(a *admin, live kadm.TopicDetail, users ops.TopicUsers) (err error) {
	ctx, cancel := context.WithTimeout(a.Ctx, ops.QueuedTimeout(a.Timeout))
	defer cancel()
	liveID := ops.FormatTopicID(live.ID)
	// Only the list of deleted topics is confirmed. The other facts can come from a broker that has missed the deletion.
	isDeleted := slices.ContainsFunc(u.Others, func(d adminapi.DeletedTopic) bool { return d.ID == liveID })
	exists := len(live.Partitions) > 0 && !isDeleted
	if err := u.choose(textIf(exists, liveID), exists && users.IsUndeleted); err != nil || u.Deleted.ID == "" {
		return err
	}
	if exists {
		if u.Taken, err = describeTakenName(ctx, a, live, users); err != nil {
			return err
		}
	}
	request := adminapi.TopicUndelete{ID: u.Deleted.ID, Name: u.Name, AcceptLoss: u.flags.acceptLoss}
	if u.Taken != nil {
		request.Replaces = u.Taken.ID
	}
	change, err := ops.PlanUndelete(ctx, a.AsClient(), request)
	if err != nil {
		return err
	}
	u.change, u.UndeletePlan = change, change.UndeletePlan
	groups, unreported := ops.KeptPositions(ctx, a.AsClient(), u.brokers, u.Deleted.ID)
	u.Lowered = ops.DescribeGroupsBeyond(ctx, a.AsClient(), adminapi.GroupsQuestion{Ends: u.ShortenedEnds(u.Deleted.ID), WereServed: true})
	u.Groups, u.unreported = groups, unreported.Err()
	return nil
}

func (u *topicUndeletion) hasWork() bool { return u.Deleted.ID != "" || u.merge.HasBegun() }

func (u *topicUndeletion) obstacle(execute bool) error {
	what := "cannot undelete topic " + u.Name
	switch {
	case u.change != nil && u.change.Incomplete > 0 && !u.flags.acceptLoss && execute:
		return &session.Failure{What: what, Why: ops.FormatCount(u.change.Incomplete, "partition") + " may lack records",
			Advice: "Start the absent brokers, if there are any, or add --accept-loss."}
	case u.Taken == nil && u.merge.HasBegun() && len(u.users) > 0:
		return &session.Failure{What: "cannot finish the merge of topic " + u.Name, Why: "clients are using it", Advice: "Stop those that the plan names."}
	case u.Taken == nil:
	case !u.mayReplaceTaken():
		return &session.Failure{What: what, Why: "the topic that has the name was undeleted itself, so it may be the older one", Advice: otherDeletedAdvice}
	case u.Name == metadata.SchemasTopic && u.Taken.Offsets > 0:
		return &session.Failure{What: what, Why: "the new topic has records, and the ids of its schemas may be those of others"}
	case u.merge == nil:
		return &session.Failure{What: what, Why: "another topic has taken the name",
			Advice: "To keep the records of both, stop all clients of the topic, and add --merge DIR."}
	case len(u.Taken.Users) > 0:
		return &session.Failure{What: what, Why: "clients are using the topic that has taken the name", Advice: "Stop those that the plan names."}
	}
	return nil
}

func (u *topicUndeletion) execute(a *admin) error {
	return u.explainInterruption(a, u.undelete(a))
}

func (u *topicUndeletion) undelete(a *admin) error {
	if u.Taken != nil {
		if err := u.saveTaken(a); err != nil {
			return err
		}
	}
	if u.Deleted.ID != "" {
		ctx, cancel := context.WithTimeout(a.Ctx, ops.QueuedTimeout(a.Timeout))
		defer cancel()
		if _, err := u.change.Execute(ctx, a.AsClient(), ops.Confirmed); err != nil { // obstacle has asked for --accept-loss
			return err
		}
		u.UndeletePlan = u.change.UndeletePlan
	}
	if u.merge.HasBegun() {
		if err := u.finishMerge(a); err != nil {
			return err
		}
	}
	u.Executed = true
	return nil
}

// describeReadAccess returns the ACLs that allow or deny reading a topic, or a line that says why it has none.
func describeReadAccess(topic *acl.Filter, bindings []acl.Binding, err error) (lines []string) {
	if errors.Is(err, kerr.SecurityDisabled) {
		return []string{"every client, because the cluster has no authorizer"}
	}
	if err != nil {
		return []string{"not known: " + err.Error()}
	}
	isCovered := false
	for i := range bindings {
		if !topic.Matches(&bindings[i]) {
			continue
		}
		isCovered = true
		if op := bindings[i].Operation; op == acl.Read || op == acl.All {
			lines = append(lines, ops.FormatACL(&bindings[i]))
		}
	}
	if !isCovered {
		return []string{"super users; all others only with allow.everyone.if.no.acl.found, because no ACL covers the name"}
	}
	return append(lines, "super users")
}

func (u *topicUndeletion) writeTo(w io.Writer) {
	if u.Deleted.ID == "" {
		printLine(w, "topic %s is undeleted already", u.Name)
		if u.merge.HasBegun() {
			printUsers(w, u.users)
		}
	} else {
		u.writePlan(w)
	}
	for _, d := range u.Others {
		printLine(w, "Another deleted topic has this name and up to %s: id %s; %s.", ops.FormatCount(int(d.Offsets), "record"), d.ID, describeKeeping(d))
	}
	if len(u.Others) > 0 {
		fmt.Fprintln(w, "If a merge was interrupted, run it again with the same directory. A finished one has kept the records of the topic it replaced.")
		fmt.Fprintln(w, "Otherwise, "+otherDeletedAdvice)
	}
	if u.Merged != nil {
		writeMergeResult(w, u.Merged)
	}
	if u.Executed {
		printLine(w, "undeleted topic %s", u.Name)
	}
}

// maxShownPositions is how many partitions of a group the table has. The JSON has all.
const maxShownPositions = 12

func (u *topicUndeletion) writeGroups(w io.Writer) {
	if len(u.Groups) == 0 {
		return
	}
	t := newTable("GROUP", ">LAG", "CONTINUES AT PARTITION:OFFSET", "")
	for _, g := range u.Groups {
		var shown []string
		lag, count, isAhead := int64(0), 0, false
		for n, offset := range g.Offsets[:min(len(g.Offsets), len(u.Partitions))] {
			if offset < 0 {
				continue
			}
			if !u.Partitions[n].IsComplete {
				offset = min(offset, u.Partitions[n].To)
			}
			lag += max(0, u.Partitions[n].To-offset)
			isAhead = isAhead || offset > u.Partitions[n].To
			count++
			if count <= maxShownPositions {
				shown = append(shown, fmt.Sprintf("%d:%d", n, offset))
			}
		}
		more := textIf(count > len(shown), fmt.Sprintf(" and %d more", count-len(shown)))
		t.addRow(g.Group+textIf(g.IsShare, " (share)"), formatNumber(lag), strings.Join(shown, " ")+more,
			textIf(isAhead, "beyond END: reset it, or it skips records"))
	}
	t.writeTo(w)
	fmt.Fprintln(w)
}

func (u *topicUndeletion) writePlan(w io.Writer) {
	printLine(w, "topic %s, id %s, deleted at %s", u.Deleted.Name, u.Deleted.ID, formatTimestamp(u.Deleted.DeletedMs))
	if !u.Executed {
		d := u.Deleted
		printLine(w, "The window ends at %s%s. A rejected undelete does not extend it.", formatTimestamp(d.LocalExpiryMs),
			textIf(d.IsTiered, ", and for remote records at "+formatTimestamp(d.ExpiryMs)))
	}
	t := newTable(">PARTITION", ">START", ">END", ">OFFSETS", ">ONLY REMOTE", "FROM BROKERS", "")
	for _, p := range u.Partitions {
		t.addRow(formatNumber(p.Partition), formatNumber(p.From), formatNumber(p.To), formatNumber(p.To-p.From), formatNumber(p.Remote),
			formatNumbers(p.Brokers), textIf(!p.IsComplete, "may lack records"))
	}
	t.writeTo(w)
	fmt.Fprintln(w)
	u.writeGroups(w)
	if u.change.Incomplete > 0 {
		fmt.Fprintln(w, "No running broker has all records of the marked partitions. With --accept-loss, new records get the offsets from END on.")
	}
	printEach(w, "  ", u.Lowered)
	if len(u.AbsentBrokers) > 0 {
		printLine(w, "No response from %s.", incident.NameBrokers(u.AbsentBrokers))
	}
	if u.AbortsTransactions {
		fmt.Fprintln(w, "Transactions whose outcome is not known are aborted in this topic, also if their producers commit them.")
	}
	printLine(w, "Who may read %s:", u.Name)
	printEach(w, "  ", u.Access)
	if u.Taken != nil {
		u.Taken.writeTo(w)
		if u.mayReplaceTaken() {
			u.writeMergePlan(w)
		}
	}
}
