//go:build long

package differential

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// administrator is a kind of application that changes the metadata, with the default settings of franz-go. Each of its steps
// creates two things, and deletes one of them. It reports the number of the step when all three calls have succeeded.
type administrator struct {
	change func(ctx context.Context, client *kadm.Client, kept, deleted string) error
	list   func(ctx context.Context, n *cluster.Node) (names []string, err error) // what one broker knows
}

// administrators has those kinds by their names.
var administrators = map[string]administrator{
	"topics": {change: changeTopics, list: listTopics},
	"acls":   {change: changeACLs, list: listACLs},
}

// namesOfStep returns the names of the two things that a step creates.
func namesOfStep(application string, step int64) (kept, deleted string) {
	return fmt.Sprint(application, ".kept.", step), fmt.Sprint(application, ".deleted.", step)
}

func (s *scene) addAdministrators(only []string) {
	for kind := range administrators {
		for _, moment := range []string{before, late} {
			name := "franz-go." + kind + "." + moment
			if len(only) == 0 || slices.Contains(only, name) {
				s.applications[name] = &application{start: s.startAdministrator, kind: kind, moment: moment}
			}
		}
	}
}

func (s *scene) startAdministrator(kind, name, _ string) error {
	client, err := kadm.NewOptClient(kgo.SeedBrokers(s.c.Addresses()...))
	if err != nil {
		return err
	}
	ctx := s.Context()
	go func() {
		defer client.Close()
		for step := int64(0); ctx.Err() == nil; step++ {
			kept, deleted := namesOfStep(name, step)
			if err := administrators[kind].change(ctx, client, kept, deleted); err != nil {
				s.note(name, "failed", err.Error())
			} else {
				s.note(name, "ok", fmt.Sprint(step))
			}
			_ = pace.Sleep(ctx, 2*time.Second)
		}
	}()
	return nil
}

// judgeChanges counts a step as lost if a broker lacks what it has kept, or has what it has deleted. Brokers learn of a change after
// its response, so they get some time.
func (s *scene) judgeChanges(name string, a *application) (o outcome) {
	err := testkit.Poll(s.Context(), "the changes of "+name, func() error {
		stored := slices.Clone(a.numbers)
		for _, n := range s.c.Nodes() {
			known, err := administrators[a.kind].list(s.Context(), n)
			if err != nil {
				return err
			}
			stored = slices.DeleteFunc(stored, func(step int64) bool {
				kept, deleted := namesOfStep(name, step)
				return !slices.Contains(known, kept) || slices.Contains(known, deleted)
			})
		}
		o = judgeWrites(a.numbers, stored)
		if o.Lost > 0 {
			return fmt.Errorf("the steps %v were acknowledged, and all brokers have only %v", a.numbers, stored)
		}
		return nil
	}, testkit.Within(resumeTime/3), testkit.Every(time.Second))
	if o.Lost == 0 {
		s.must(err)
	} else {
		s.Log(err)
	}
	return o
}

func changeTopics(ctx context.Context, client *kadm.Client, kept, deleted string) error {
	for _, name := range []string{kept, deleted} {
		if _, err := client.CreateTopic(ctx, 1, 2, nil, name); err != nil {
			return fmt.Errorf("create %s: %w", name, err)
		}
	}
	if _, err := client.DeleteTopic(ctx, deleted); err != nil {
		return fmt.Errorf("delete %s: %w", deleted, err)
	}
	return nil
}

func listTopics(ctx context.Context, n *cluster.Node) (names []string, err error) {
	resp := kmsg.NewPtrMetadataResponse()
	err = n.Call(ctx, &kmsg.MetadataRequest{Version: 7}, resp)
	for _, topic := range resp.Topics {
		names = append(names, *topic.Topic)
	}
	return names, err
}

func changeACLs(ctx context.Context, client *kadm.Client, kept, deleted string) error {
	acl := func(topic string) *kadm.ACLBuilder {
		return kadm.NewACLs().Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:reader").AllowHosts("*").Operations(kadm.OpRead)
	}
	for _, name := range []string{kept, deleted} {
		results, err := client.CreateACLs(ctx, acl(name))
		for _, result := range results {
			err = errors.Join(err, result.Err)
		}
		if err != nil {
			return fmt.Errorf("create %s: %w", name, err)
		}
	}
	results, err := client.DeleteACLs(ctx, acl(deleted))
	for _, result := range results {
		err = errors.Join(err, result.Err)
		for _, match := range result.Deleted {
			err = errors.Join(err, match.Err)
		}
	}
	if err != nil {
		return fmt.Errorf("delete %s: %w", deleted, err)
	}
	return nil
}

func listACLs(ctx context.Context, n *cluster.Node) (names []string, err error) {
	req := &kmsg.DescribeACLsRequest{Version: 1, ResourceType: kmsg.ACLResourceTypeTopic, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	resp := kmsg.NewPtrDescribeACLsResponse()
	if err := n.Call(ctx, req, resp); err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, protocol.ErrorCode(resp.ErrorCode)
	}
	for _, resource := range resp.Resources {
		names = append(names, resource.ResourceName)
	}
	return names, nil
}
