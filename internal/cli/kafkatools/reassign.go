package kafkatools

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/textfile"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/planning"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// reassignOptions holds the options of kafka-reassign-partitions.
type reassignOptions struct {
	generate, execute, verify, cancel, list bool
	plan, topics, brokers                   string
	throttle, dirThrottle, timeoutMs        int64
	additional, preserveThrottles, noRacks  bool
	keepsReplicaCount                       bool
}

// The settings that throttle replication.
const (
	leaderRate       = "leader.replication.throttled.rate"
	followerRate     = "follower.replication.throttled.rate"
	logDirRate       = "replica.alter.log.dirs.io.max.bytes.per.second"
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

func runKafkaReassignPartitions(e *env, args []string) error {
	o := reassignOptions{throttle: -1, dirThrottle: -1, timeoutMs: 10_000}
	f := e.newToolFlags()
	e.AddControllerFlag(&f.FlagSet)
	f.Bool(&o.generate, "generate", 0, "propose an assignment, without executing it")
	f.Bool(&o.execute, "execute", 0, "start the reassignment of --reassignment-json-file")
	f.Bool(&o.verify, "verify", 0, "check whether the reassignment is complete, and if so remove the throttles")
	f.Bool(&o.cancel, "cancel", 0, "cancel the reassignment of --reassignment-json-file")
	f.Bool(&o.list, "list", 0, "list all reassignments")
	f.String(&o.plan, "reassignment-json-file", 0, "FILE", "JSON file with the reassignment plan")
	f.String(&o.topics, "topics-to-move-json-file", 0, "FILE", "the topics for --generate")
	f.String(&o.brokers, "broker-list", 0, "1,2", "the brokers for --generate")
	f.Int64(&o.throttle, "throttle", 0, "BYTES", "limit replication between brokers to this many bytes per second")
	f.Int64(&o.dirThrottle, "replica-alter-log-dirs-throttle", 0, "BYTES", "limit moves between a broker's log directories to this many bytes per second")
	f.Int64(&o.timeoutMs, "timeout", 0, "MS", "how long to wait for moves between log directories to start (default: 10000)")
	f.Bool(&o.additional, "additional", 0, "execute in addition to other reassignments, or change the throttle")
	f.Bool(&o.preserveThrottles, "preserve-throttles", 0, "leave throttles as they are")
	f.Bool(&o.noRacks, "disable-rack-aware", 0, "with --generate: ignore the racks of brokers")
	f.Bool(&o.keepsReplicaCount, "disallow-replication-factor-change", 0, "reject a plan that changes the number of a partition's replicas")
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if err := f.checkAction(map[string]string{
		"generate": "topics-to-move-json-file broker-list disable-rack-aware",
		"execute":  "reassignment-json-file additional throttle replica-alter-log-dirs-throttle timeout disallow-replication-factor-change",
		"verify":   "reassignment-json-file preserve-throttles",
		"cancel":   "reassignment-json-file preserve-throttles timeout",
		"list":     "",
	}); err != nil {
		return err
	}
	if f.isGiven("timeout") {
		e.Timeout += time.Duration(o.timeoutMs) * time.Millisecond
	}
	if err := o.check(); err != nil {
		return err
	}
	cancelsOnly := o.cancel && o.preserveThrottles // controllers do not list the brokers that have throttles
	if e.Controllers != "" && !o.list && !cancelsOnly {
		return &cmdline.UsageError{Message: "--bootstrap-controller is only for --list, and for --cancel with --preserve-throttles"}
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		if o.list {
			return a.kafkaListReassignments(ctx)
		}
		readState := a.Cluster().State
		if e.Controllers != "" {
			readState = a.Cluster().MovingState
		}
		s, err := readState(ctx)
		if err != nil {
			return err
		}
		if o.generate {
			return a.generateReassignmentPlan(ctx, s, &o)
		}
		plan, err := readKafkaPlan(o.plan)
		if err != nil {
			return err
		}
		switch {
		case o.execute:
			return a.executeReassignment(ctx, s, plan, &o)
		case o.verify:
			return a.verifyReassignment(ctx, s, plan, &o)
		}
		return a.cancelReassignment(ctx, s, plan, &o)
	})
}

func (o *reassignOptions) check() error {
	needs := func(value, flag string) error {
		if value == "" {
			return &cmdline.UsageError{Message: "Missing required argument \"[" + flag + "]\""}
		}
		return nil
	}
	switch {
	case o.list:
		return nil
	case o.generate:
		return errors.Join(needs(o.topics, "topics-to-move-json-file"), needs(o.brokers, "broker-list"))
	}
	return needs(o.plan, "reassignment-json-file")
}

// reassignError returns an error that kafka-reassign-partitions prints verbatim before it exits.
func reassignError(format string, args ...any) error {
	return &toolError{text: fmt.Sprintf(format, args...), stdout: true}
}

func readFileForTool(file string) ([]byte, error) {
	content, err := textfile.Read(file, textfile.MaxListBytes, textfile.AsIs)
	if err != nil {
		return nil, reassignError("Error: %v", err)
	}
	return content, nil
}

// readKafkaPlan reads a plan and sorts it.
func readKafkaPlan(file string) ([]ops.Move, error) {
	content, err := readFileForTool(file)
	if err != nil {
		return nil, err
	}
	var plan planning.Reassignment
	if err := cmp.Or(json.Unmarshal(content, &plan), planning.CheckReassignmentFields(content)); err != nil {
		return nil, reassignError("Error: %s: %v", file, err)
	}
	if len(plan.Partitions) == 0 {
		return nil, reassignError("Error: Partition reassignment list cannot be empty")
	}
	slices.SortStableFunc(plan.Partitions, func(a, b ops.Move) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for i, m := range plan.Partitions {
		switch {
		case len(m.To) == 0:
			return nil, reassignError("Error: Partition replica list cannot be empty")
		case len(m.LogDirs) > 0 && len(m.LogDirs) != len(m.To):
			return nil, reassignError("Error: Size of replicas list %v is different from size of log dirs list %v for partition %s-%d",
				m.To, m.LogDirs, m.Topic, m.Partition)
		case i > 0 && plan.Partitions[i-1].Topic == m.Topic && plan.Partitions[i-1].Partition == m.Partition:
			return nil, reassignError("Error: Partition reassignment contains duplicate topic partitions: %s-%d", m.Topic, m.Partition)
		}
	}
	return plan.Partitions, nil
}

func (a *admin) kafkaListReassignments(ctx context.Context) error {
	moving, err := ops.ListReassignments(ctx, a.AsClient())
	if err != nil {
		return err
	}
	if len(moving) == 0 {
		fmt.Fprintln(a.env.Stdout, "No partition reassignments found.")
		return nil
	}
	fmt.Fprintln(a.env.Stdout, "Current partition reassignments:")
	for _, name := range ops.SortedPartitions(moving) {
		m := moving[name]
		fmt.Fprintf(a.env.Stdout, "%s: replicas: %s.", name, joinWithCommas(m.Replicas))
		if len(m.Adding) > 0 {
			fmt.Fprintf(a.env.Stdout, " adding: %s.", joinWithCommas(m.Adding))
		}
		if len(m.Removing) > 0 {
			fmt.Fprintf(a.env.Stdout, " removing: %s.", joinWithCommas(m.Removing))
		}
		fmt.Fprintln(a.env.Stdout)
	}
	return nil
}

func (a *admin) generateReassignmentPlan(ctx context.Context, s *ops.State, o *reassignOptions) error {
	content, err := readFileForTool(o.topics)
	if err != nil {
		return err
	}
	var file struct {
		Version int
		Topics  []struct{ Topic string }
	}
	if err := json.Unmarshal(content, &file); err != nil {
		return reassignError("Error: %s: %v", o.topics, err)
	}
	brokers, err := cmdline.ParseBrokerIDs(cmdline.SplitList(o.brokers))
	if err != nil {
		return err
	}
	var names []string
	for _, t := range file.Topics {
		names = append(names, t.Topic)
	}
	if len(names) == 0 {
		return reassignError("Error: %s names no topics", o.topics)
	}
	chosen, err := planning.PartitionsNamed(s, names)
	if err != nil {
		return err
	}
	if o.noRacks {
		for i := range s.Brokers {
			s.Brokers[i].Rack = ""
		}
	}
	moves, err := planning.PlanPlacement(s, chosen, 0, brokers)
	if err != nil {
		return err
	}
	var current, proposed []ops.Move
	leads := map[int32]int{}
	for _, p := range chosen {
		current = append(current, ops.Move{Topic: p.Topic, Partition: p.Partition, To: p.Replicas})
		to := p.Replicas
		if i := slices.IndexFunc(moves, func(m ops.Move) bool { return m.Topic == p.Topic && m.Partition == p.Partition }); i >= 0 {
			to = moves[i].To
		}
		to = preferLeastUsedLeader(to, leads)
		proposed = append(proposed, ops.Move{Topic: p.Topic, Partition: p.Partition, To: to, LogDirs: slices.Repeat([]string{"any"}, len(to))})
	}
	if err := a.fillCurrentLogDirs(ctx, current); err != nil {
		return err
	}
	fmt.Fprintf(a.env.Stdout, "Current partition replica assignment\n%s\n\nProposed partition reassignment configuration\n%s\n",
		planJSON(current), planJSON(proposed))
	return nil
}

// preferLeastUsedLeader moves to the front the replica whose broker leads the fewest partitions so far.
func preferLeastUsedLeader(replicas []int32, leads map[int32]int) []int32 {
	first := slices.MinFunc(replicas, func(a, b int32) int { return cmp.Compare(leads[a], leads[b]) })
	leads[first]++
	return append([]int32{first}, ops.Without(replicas, []int32{first})...)
}

// planJSON writes a plan on one line, as the tool reads it.
func planJSON(plan []ops.Move) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(planning.Reassignment{Version: 1, Partitions: plan}); err != nil {
		panic(err) // a plan contains nothing that can fail to encode
	}
	return bytes.TrimSpace(b.Bytes())
}

// fillCurrentLogDirs sets LogDirs in each move to the directories that currently hold the replicas, or to "any" where that is
// unknown.
func (a *admin) fillCurrentLogDirs(ctx context.Context, plan []ops.Move) error {
	cache := logDirCache{}
	for i := range plan {
		m := &plan[i]
		m.LogDirs = nil
		for _, id := range m.To {
			present, _, _ := a.findReplica(ctx, cache, logDirTarget{broker: id, partition: m.Partition, topic: m.Topic}) // the broker may be down
			m.LogDirs = append(m.LogDirs, cmp.Or(present, "any"))
		}
	}
	return ctx.Err()
}

func (a *admin) executeReassignment(ctx context.Context, s *ops.State, plan []ops.Move, o *reassignOptions) error {
	current := slices.Clone(plan)
	var moves []ops.Move
	for i := range plan {
		p, known := s.Find(plan[i].Topic, plan[i].Partition)
		if !known {
			return reassignError("Error: Topic %s not found.", plan[i].Topic)
		}
		if o.keepsReplicaCount && len(plan[i].To) != len(p.Replicas) {
			return reassignError("Error reassigning partition(s):\n%s-%d: The replication factor is changed from %d to %d",
				p.Topic, p.Partition, len(p.Replicas), len(plan[i].To))
		}
		for _, id := range plan[i].To {
			if !s.IsLive(id) {
				return reassignError("Error: Unknown broker id %d", id)
			}
		}
		current[i].To = p.Replicas
		if p.Moving {
			current[i].To = p.Origin
		}
		moves = append(moves, ops.Move{Topic: p.Topic, Partition: p.Partition, To: plan[i].To, From: current[i].To})
	}
	if !o.additional && slices.ContainsFunc(s.Partitions, func(p ops.Partition) bool { return p.Moving }) {
		return reassignError(
			"Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment " +
				"in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment.")
	}
	if err := a.fillCurrentLogDirs(ctx, current); err != nil {
		return err
	}
	out := a.env.Stdout
	fmt.Fprintf(out, "Current partition replica assignment\n\n%s\n\nSave this to use as the --reassignment-json-file option during rollback\n", planJSON(current))
	if o.throttle >= 0 || o.dirThrottle >= 0 {
		fmt.Fprintln(out, "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.")
		if err := a.setThrottles(ctx, withOngoingReassignments(s, moves), logDirTargets(plan), o); err != nil {
			return err
		}
	}
	if err := a.Cluster().Reassign(ctx, moves); err != nil {
		return err
	}
	fmt.Fprintf(out, "Successfully started %s for %s\n", ops.Plural(len(moves), "partition reassignment"), partitionNames(moves))
	return a.moveToLogDirs(ctx, logDirTargets(plan), time.Duration(o.timeoutMs)*time.Millisecond)
}

func partitionNames(moves []ops.Move) string {
	names := make([]string, len(moves))
	for i, m := range moves {
		names[i] = fmt.Sprintf("%s-%d", m.Topic, m.Partition)
	}
	return strings.Join(names, ",")
}

// withOngoingReassignments adds the reassignments that are already in progress to moves. A topic's list of throttled replicas is replaced
// as a whole, so the new list must include these reassignments too.
func withOngoingReassignments(s *ops.State, moves []ops.Move) []ops.Move {
	all := slices.Clone(moves)
	for _, p := range s.Partitions {
		if p.Moving && !slices.ContainsFunc(moves, func(m ops.Move) bool { return m.Topic == p.Topic && m.Partition == p.Partition }) {
			all = append(all, ops.Move{Topic: p.Topic, Partition: p.Partition, To: p.Replicas, From: p.Origin})
		}
	}
	return all
}

// setThrottles sets the replication throttles on the brokers and topics that the moves involve.
func (a *admin) setThrottles(ctx context.Context, moves []ops.Move, targets []logDirTarget, o *reassignOptions) error {
	set := func(key, value string) ops.ConfigChange {
		return ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: key, Value: &value}
	}
	var brokers []int32
	leaders, followers := map[string][]string{}, map[string][]string{}
	for i := range moves {
		m := &moves[i]
		for _, id := range m.From {
			leaders[m.Topic] = append(leaders[m.Topic], fmt.Sprintf("%d:%d", m.Partition, id))
		}
		for _, id := range m.Added() {
			followers[m.Topic] = append(followers[m.Topic], fmt.Sprintf("%d:%d", m.Partition, id))
		}
		for _, id := range slices.Concat(m.From, m.To) {
			if !slices.Contains(brokers, id) {
				brokers = append(brokers, id)
			}
		}
	}
	if o.throttle >= 0 {
		for _, topic := range slices.Sorted(maps.Keys(leaders)) {
			configs := []ops.ConfigChange{set(leaderReplicas, strings.Join(leaders[topic], ",")), set(followerReplicas, strings.Join(followers[topic], ","))}
			if err := a.SetConfigs(ctx, kmsg.ConfigResourceTypeTopic, []string{topic}, configs...); err != nil {
				return err
			}
		}
		rate := fmt.Sprint(o.throttle)
		if err := a.setBrokerConfigs(ctx, brokers, set(leaderRate, rate), set(followerRate, rate)); err != nil {
			return err
		}
		fmt.Fprintf(a.env.Stdout, "The inter-broker throttle limit was set to %d B/s\n", o.throttle)
	}
	if o.dirThrottle >= 0 {
		for _, id := range brokers {
			if !slices.ContainsFunc(targets, func(t logDirTarget) bool { return t.broker == id }) {
				continue
			}
			if err := a.setBrokerConfigs(ctx, []int32{id}, set(logDirRate, fmt.Sprint(o.dirThrottle))); err != nil {
				return err
			}
		}
		fmt.Fprintf(a.env.Stdout, "The replica-alter-dir throttle limit was set to %d B/s\n", o.dirThrottle)
	}
	return nil
}

func (a *admin) setBrokerConfigs(ctx context.Context, brokers []int32, changes ...ops.ConfigChange) error {
	return a.SetConfigs(ctx, kmsg.ConfigResourceTypeBroker, cmdline.SplitList(joinWithCommas(brokers)), changes...)
}

// clearThrottles removes what --throttle has set.
func (a *admin) clearThrottles(ctx context.Context, s *ops.State, plan []ops.Move) error {
	brokers := ops.LiveIDs(s.Brokers)
	var topics []string
	for _, m := range plan {
		if _, known := s.Find(m.Topic, m.Partition); known && !slices.Contains(topics, m.Topic) {
			topics = append(topics, m.Topic)
		}
	}
	remove := func(keys ...string) (configs []ops.ConfigChange) {
		for _, key := range keys {
			configs = append(configs, ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpDelete, Key: key})
		}
		return configs
	}
	fmt.Fprintln(a.env.Stdout, "Clearing broker-level throttles on", ops.Plural(len(brokers), "broker"), joinWithCommas(brokers))
	if err := a.setBrokerConfigs(ctx, brokers, remove(leaderRate, followerRate, logDirRate)...); err != nil || len(topics) == 0 {
		return err
	}
	fmt.Fprintf(a.env.Stdout, "Clearing topic-level throttles on %s %s\n", ops.Plural(len(topics), "topic"), strings.Join(topics, ","))
	return a.SetConfigs(ctx, kmsg.ConfigResourceTypeTopic, topics, remove(leaderReplicas, followerReplicas)...)
}

// logDirTarget is a replica that a plan puts into a certain log directory.
type logDirTarget struct {
	broker, partition int32
	topic, dir        string
}

func logDirTargets(plan []ops.Move) []logDirTarget {
	var all []logDirTarget
	for _, m := range plan {
		for i, dir := range m.LogDirs {
			if dir != "any" {
				all = append(all, logDirTarget{broker: m.To[i], partition: m.Partition, topic: m.Topic, dir: dir})
			}
		}
	}
	return all
}

// logDirCache has the log directories of the brokers that have been asked.
type logDirCache map[int32]kadm.DescribedLogDirs

// findReplica returns the directory that has a replica now, or "" if none has. isMoving is true if t.dir has a future replica,
// which is the copy that will replace the present one.
func (a *admin) findReplica(ctx context.Context, cache logDirCache, t logDirTarget) (present string, isMoving bool, err error) {
	if _, isAsked := cache[t.broker]; !isAsked {
		cache[t.broker], err = a.LogDirs(ctx, t.broker)
	}
	for _, dir := range cache[t.broker] {
		if p, isThere := dir.Topics[t.topic][t.partition]; isThere && !p.IsFuture {
			present = p.Dir
		}
	}
	return present, cache[t.broker][t.dir].Topics[t.topic][t.partition].IsFuture, err
}

// moveToLogDirs moves replicas to the log directories that a plan names. A new replica takes some time to appear on its
// broker, so each request is retried until timeout has elapsed.
func (a *admin) moveToLogDirs(ctx context.Context, targets []logDirTarget, timeout time.Duration) error {
	for _, t := range targets {
		for deadline := time.Now().Add(timeout); ; {
			set := kadm.TopicsSet{}
			set.Add(t.topic, t.partition)
			err := a.MoveLogs(ctx, t.broker, t.dir, set)
			if err == nil {
				break
			}
			if !errors.Is(err, kerr.ReplicaNotAvailable) || time.Now().After(deadline) {
				if failure, isOfRequest := errors.AsType[*ops.Error](err); isOfRequest {
					err = failure.Err
				}
				return reassignError("Error: Failed to alter dir for %s-%d-%d: %v", t.topic, t.partition, t.broker, err)
			}
			if err := pace.Sleep(ctx, 100*time.Millisecond); err != nil {
				return err
			}
		}
		fmt.Fprintf(a.env.Stdout, "Successfully started moving log directory to %s for replica %s-%d with broker %d \n", t.dir, t.topic, t.partition, t.broker)
	}
	return nil
}

func (a *admin) verifyReassignment(ctx context.Context, s *ops.State, plan []ops.Move, o *reassignOptions) error {
	out := a.env.Stdout
	fmt.Fprintln(out, "Status of partition reassignment:")
	// Any reassignment counts, not only those of the plan, because all of them share the broker-level throttles.
	moving := slices.ContainsFunc(s.Partitions, func(p ops.Partition) bool { return p.Moving })
	for _, m := range plan {
		p, known := s.Find(m.Topic, m.Partition)
		switch {
		case !known:
			fmt.Fprintf(out, "There is no active reassignment of partition %s-%d, but replica set is  rather than %s.\n", m.Topic, m.Partition, joinWithCommas(m.To))
		case p.Moving:
			fmt.Fprintf(out, "Reassignment of partition %s-%d is still in progress.\n", m.Topic, m.Partition)
		case slices.Equal(p.Replicas, m.To):
			fmt.Fprintf(out, "Reassignment of partition %s-%d is completed.\n", m.Topic, m.Partition)
		default:
			fmt.Fprintf(out, "There is no active reassignment of partition %s-%d, but replica set is %s rather than %s.\n",
				m.Topic, m.Partition, joinWithCommas(p.Replicas), joinWithCommas(m.To))
		}
	}
	fmt.Fprintln(out)
	cache := logDirCache{}
	for _, t := range logDirTargets(plan) {
		present, isMoving, err := a.findReplica(ctx, cache, t)
		if err != nil {
			return err
		}
		name := fmt.Sprintf("%s-%d", t.topic, t.partition)
		switch {
		case present != "" && present == t.dir:
			fmt.Fprintf(out, "Reassignment of replica %s-%d completed successfully.\n", name, t.broker)
		case isMoving:
			moving = true
			fmt.Fprintf(out, "Reassignment of replica %s-%d is still in progress.\n", name, t.broker)
		case present == "":
			fmt.Fprintf(out, "Partition %s cannot be found in any live log directory on broker %d.\n", name, t.broker)
		default:
			fmt.Fprintf(out, "Partition %s on broker %d is not being moved from log dir %s to %s.\n", name, t.broker, present, t.dir)
		}
	}
	if moving || o.preserveThrottles {
		return nil
	}
	return a.clearThrottles(ctx, s, plan)
}

func (a *admin) cancelReassignment(ctx context.Context, s *ops.State, plan []ops.Move, o *reassignOptions) error {
	moves := planning.CancellationMoves(planning.MovedPartitions(s, plan))
	if len(moves) == 0 {
		fmt.Fprintln(a.env.Stdout, "None of the specified partition reassignments are active.")
	} else {
		if err := a.Cluster().Reassign(ctx, moves); err != nil {
			return err
		}
		fmt.Fprintf(a.env.Stdout, "Successfully cancelled %s for: %s\n", ops.Plural(len(moves), "partition reassignment"), partitionNames(moves))
	}
	if err := a.cancelLogDirMoves(ctx, plan, time.Duration(o.timeoutMs)*time.Millisecond); err != nil {
		return err
	}
	if o.preserveThrottles {
		return nil
	}
	return a.clearThrottles(ctx, s, plan)
}

// cancelLogDirMoves ends the plan's moves between log directories: it asks for the directory that each replica is still in.
func (a *admin) cancelLogDirMoves(ctx context.Context, plan []ops.Move, timeout time.Duration) error {
	var back []logDirTarget
	cache := logDirCache{}
	for _, t := range logDirTargets(plan) {
		present, isMoving, err := a.findReplica(ctx, cache, t)
		if err != nil {
			return err
		}
		if present != "" && isMoving {
			t.dir = present
			back = append(back, t)
		}
	}
	if len(back) == 0 {
		fmt.Fprint(a.env.Stdout, "None of the specified partition moves are active.") // Apache Kafka does not end this line
	}
	return a.moveToLogDirs(ctx, back, timeout)
}
