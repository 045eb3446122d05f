//go:build peers

package deploy_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The rules do what their tests say, by Prometheus' own tool.
func TestAlertingRules(t *testing.T) {
	run(t, "promtool", "check", "rules", "monitoring/barnabas-rules.yaml")
	run(t, "promtool", "test", "rules", "monitoring/barnabas-rules-test.yaml")
	run(t, "promtool", "check", "rules", "monitoring/cruise-control-rules.yaml")
}

func TestEveryRuleIsSeenToFireForOneCluster(t *testing.T) {
	rules, err := os.ReadFile("monitoring/barnabas-rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := os.ReadFile("monitoring/barnabas-rules-test.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(rules), -1) {
		label := "cluster_id: west"
		if m[1] == "BarnabasBrokerDown" { // a target that does not respond reports no id
			label = "instance: a"
		}
		if !regexp.MustCompile(`- alertname: ` + m[1] + `\s+eval_time: \w+\s+exp_alerts:\s+- exp_labels: .*` + label).Match(tests) {
			t.Errorf("no test expects %s with %s", m[1], label)
		}
	}
}

func TestEveryPanelShowsOneCluster(t *testing.T) {
	for _, expr := range slices.Concat(panels(t, "west")...) {
		if !strings.Contains(expr, ` and on (job, instance) barnabas_cluster_info{job="barnabas",cluster_id="west"}`) {
			t.Errorf("%s has the series of all clusters", expr)
		}
	}
}

// Every query of the dashboard is valid, and it and the rules use only metrics that there are.
func TestDashboardUsesMetricsThatExist(t *testing.T) {
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, p := range panels(t, "west") {
		for j, expr := range p {
			rules += fmt.Sprintf("  - record: panel:%d:%d\n    expr: %q\n", i, j, expr)
		}
	}
	file := filepath.Join(t.TempDir(), "dashboard.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o644); err != nil {
		t.Fatal(err)
	}
	run(t, "promtool", "check", "rules", file)

	documented, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	alerts, err := os.ReadFile("monitoring/barnabas-rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`\b(kafka|barnabas|process)_[a-z_0-9]+`).FindAllString(rules+string(alerts), -1) {
		if name = strings.TrimSuffix(name, "_bucket"); !strings.Contains(string(documented), "`"+name+"`") {
			t.Errorf("metric %s is not in docs/reference/metrics.md", name)
		}
	}
}

// panels are the queries of each panel of the dashboard, for a cluster of the job barnabas.
func panels(t *testing.T, cluster string) (queries [][]string) {
	t.Helper()
	content, err := os.ReadFile("monitoring/barnabas-dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(content, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		var exprs []string
		for _, target := range p.Targets {
			exprs = append(exprs, strings.NewReplacer("$__rate_interval", "5m", "$instance", ".*", "$job", "barnabas", "$cluster", cluster).Replace(target.Expr))
		}
		queries = append(queries, exprs)
	}
	return queries
}
