package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/twmb/franz-go/pkg/kadm"
)

func aclLintCommand() *command {
	var adminURL string
	return &command{
		name: "lint", summary: "Find ACLs that have no effect, or allow more than intended",
		detail: `
It reports ACLs that can never match, are made redundant by another ACL, are probably too broad, deny only part of an
access, need a second ACL to work, or name topics that do not exist. The exit code is 4 if it finds any.
With --admin it also reports ACLs that have decided no request since the broker started. Give the address of the
broker's administration port (barnabas.admin.listener), and run the command on the broker's machine. The port only says
which broker it is. The ACLs come from that broker, and need Describe and DescribeConfigs on the cluster.`,
		flags: func(f *cmdline.FlagSet) {
			f.String(&adminURL, "admin", 0, "HOST:PORT", "administration port of a broker; also report ACLs that it has not used")
		},
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			m, err := a.TopicMetadata(ctx)
			if err != nil {
				return err
			}
			authorizer, err := a.loadAuthorizer(ctx, acl.Options{})
			if err != nil {
				return err
			}
			values, _ := a.SettingsOfAnyBroker(ctx, config.ProtectedTopicKeys...) // the other findings do not need this permission
			found := authorizer.Snapshot().Lint(acl.LintOptions{
				TopicExists:     func(name string) bool { return m.Topics.Has(name) || name == adminapi.AuditTopic },
				ProtectedTopics: config.ProtectedTopics(func(key string) string { return values[key] }),
			})
			found = a.lintDeniedNames(ctx, a, authorizer.Snapshot(), found)
			if adminURL != "" {
				unused, err := a.unusedACLs(ctx, m, adminURL)
				if err != nil {
					return err
				}
				for _, b := range unused {
					found = append(found, acl.Finding{Kind: acl.Idle, Binding: &b.Binding, Text: "has not decided any request since the broker started"})
				}
			}
			return a.showFindings(found)
		},
	}
}

// lintDeniedNames adds the denials that match no client. They replace the findings on their spelling, which know no directory.
func (e *env) lintDeniedNames(ctx context.Context, a *admin, acls *acl.Snapshot, found []acl.Finding) []acl.Finding {
	var q facts.NameQuestion
	for b := range acls.Bindings() {
		q.Add(b)
	}
	names := a.CheckDeniedNames(ctx, q)
	found = slices.DeleteFunc(found, func(f acl.Finding) bool {
		return f.Binding.Permission == acl.Deny && f.Text == acl.PrincipalMistake(f.Binding.Principal)
	})
	for _, b := range acls.Matching(&acl.Everything) {
		if f := names[b.Principal]; f.IsUnchecked {
			printLine(e.Stderr, "warning: %s", f.Warning(b.Principal))
			delete(names, b.Principal)
		} else if f.IsCertain() && b.Permission == acl.Deny {
			found = append(found, acl.Finding{Kind: acl.Inert, Binding: b, Text: f.Warning(b.Principal)})
		}
	}
	return found
}

// lintFinding is one line of lint's result.
type lintFinding struct {
	Kind   string        `json:"kind"`
	ACL    ops.NamedACL  `json:"acl"`
	Text   string        `json:"text"`
	Other  *ops.NamedACL `json:"other,omitempty"`
	Delete string        `json:"delete,omitempty"` // the command that would delete the ACL
}

func (e *env) showFindings(found []acl.Finding) error {
	list := []lintFinding{}
	for _, f := range found {
		deletion := f.Binding.DeleteCommand()
		out := lintFinding{Kind: f.Kind, ACL: ops.NameACL(*f.Binding), Text: f.Text, Delete: deletion.Text()}
		if out.Delete == "" {
			out.Text += "; " + deletion.Reason()
		}
		if f.Other != nil {
			out.Other = new(ops.NameACL(*f.Other))
		}
		list = append(list, out)
	}
	return e.showVerdict(list, func(w io.Writer) {
		if len(found) == 0 {
			fmt.Fprintln(w, "nothing found")
		}
		for _, f := range found {
			text := f.Text
			if f.Other != nil {
				text += ": " + ops.FormatACL(f.Other)
			}
			fmt.Fprintf(w, "%-10s %s\n           %s\n",
				f.Kind, session.EscapeControls(ops.FormatACL(f.Binding)), session.EscapeControls(text))
		}
	}, len(found) > 0)
}

// unusedACLs returns the ACLs that a broker has not used since it started. The administration port of that broker has no login,
// so it shows no ACLs. It only identifies the broker, which is then asked with the login of this command.
func (a *admin) unusedACLs(ctx context.Context, m kadm.Metadata, adminPort string) ([]facts.UnusedACL, error) {
	cluster, node, err := identifyNode(ctx, adminPort)
	if err != nil {
		return nil, &session.Failure{What: "cannot query the administration port", Cause: err,
			Advice: "Its address is in barnabas.admin.listener. Run this command on the broker's machine."}
	}
	i := slices.IndexFunc(m.Brokers, func(b kadm.BrokerDetail) bool { return formatNumber(b.NodeID) == node })
	if cluster != m.Cluster || i < 0 {
		return nil, &session.Failure{What: adminPort + " is not the administration port of a running broker of this cluster"}
	}
	broker := a.Cluster().At(net.JoinHostPort(m.Brokers[i].Host, formatNumber(m.Brokers[i].Port)))
	return adminapi.UnusedACLs.All(ctx, broker, adminapi.None{})
}

// identifyNode reads the ids of a cluster and of a node from the metrics at an administration port.
func identifyNode(ctx context.Context, address string) (cluster, node string, err error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(address, "/")+"/metrics?partitions=false", nil)
	if err != nil {
		return "", "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", "", fmt.Errorf("it responded with %s", resp.Status)
	}
	lines := bufio.NewScanner(io.LimitReader(resp.Body, 64<<20))
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), `barnabas_cluster_info{cluster_id="`); ok {
			cluster, _, _ = strings.Cut(rest, `"`)
		}
		if id, ok := strings.CutPrefix(lines.Text(), "barnabas_node_id "); ok {
			node = id
		}
		if cluster != "" && node != "" {
			return cluster, node, nil
		}
	}
	return "", "", cmp.Or(lines.Err(), errors.New("its metrics name no node: the broker is starting, or has an earlier version"))
}
