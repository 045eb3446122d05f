//go:build peers

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
)

// The renderings of these tests have no cluster to look at, like those of Argo CD.
func TestEachRevisionHasHooksForRollbacks(t *testing.T) {
	for _, base := range []string{secure, "replicas: 3\n"} {
		objects := mustRender(t, base+"declared: {topics: [{name: a}], prune: [shop.], confirm: [shop.old]}")
		for name, want := range map[string]string{
			"before":     "pre-install,pre-upgrade,pre-rollback [barnabas kubernetes before-change barnabas --brokers=3 --variable=KAFKA_",
			"after":      "post-upgrade,post-rollback [barnabas kubernetes after-change barnabas --brokers=3]",
			"apply":      "post-install,post-upgrade [barnabas apply -f /etc/barnabas/declared --execute --prune --prefix=shop. --confirm=shop.old]",
			"apply-back": "post-rollback [barnabas apply -f /etc/barnabas/declared --execute --prune --prefix=shop.]",
		} {
			job := objects["Job/barnabas-"+name].(*batchv1.Job)
			if got := fmt.Sprint(job.Annotations["helm.sh/hook"], " ", job.Spec.Template.Spec.Containers[0].Command); !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
}

// Argo CD renders without a cluster, and a rollback applies an old rendering.
func TestRenderingDependsOnlyOnValues(t *testing.T) {
	files, _ := filepath.Glob("barnabas/templates/*")
	call := regexp.MustCompile(`\b(lookup "|rand[A-Z]|gen[A-Z]|uuidv4)`)
	for _, file := range files {
		if content, err := os.ReadFile(file); err != nil || call.Match(content) {
			t.Errorf("%s calls %s, error %v", file, call.Find(content), err)
		}
	}
	if len(files) == 0 {
		t.Error("no templates")
	}
}

// The job before a change tells by the hash whether the change restarts the brokers.
func TestHashChangesWithThePodTemplate(t *testing.T) {
	render := func(values string) (string, any) {
		objects := mustRender(t, values)
		hash := objects["StatefulSet"].(*appsv1.StatefulSet).Annotations["barnabas/pod-template"]
		if command := objects["Job/barnabas-before"].(*batchv1.Job).Spec.Template.Spec.Containers[0].Command; !slices.Contains(command, "--pod-template="+hash) {
			t.Errorf("%s: the hash is %q, and the job runs %v", values, hash, command)
		}
		return hash, podOf(objects)
	}
	hash, pod := render("replicas: 3")
	for _, values := range []string{"replicas: 5", "{replicas: 3, declared: {topics: [{name: a}]}}", "{replicas: 3, podLabels: {a: b}}"} {
		otherHash, otherPod := render(values)
		if isSame := reflect.DeepEqual(pod, otherPod); isSame != (hash == otherHash) {
			t.Errorf("%s: the hashes are %s and %s; same pod: %v", values, hash, otherHash, isSame)
		}
	}
}

// Kubernetes rejects a change of the claim templates. Helm and Argo CD render with the kinds of the cluster.
func TestReplicasAreFixedWhereNoHooksRun(t *testing.T) {
	needHelm(t)
	for flag, want := range map[string]string{"--no-hooks": "5", "--api-versions=apps/v1/StatefulSet": ""} {
		manifests, err := renderRelease("barnabas", "replicas: 5", flag)
		if err != nil {
			t.Fatal(err)
		}
		claim := decode(t, manifests)["StatefulSet"].(*appsv1.StatefulSet).Spec.VolumeClaimTemplates[0]
		if got := claim.Annotations["barnabas/fixed-replicas"]; got != want {
			t.Errorf("%s: fixed at %q, want %q", flag, got, want)
		}
	}
}

// kubectl apply runs only a job that does not exist, and fails if one has changed.
func TestChangedDeclarationsGetNewJobsWhereNoHooksRun(t *testing.T) {
	needHelm(t)
	existing := map[string]*batchv1.Job{}
	for _, user := range []string{"a", "b", "a"} {
		manifests, err := helmTemplate(strings.Repeat("long", 13), "barnabas", secure+"declared: {users: [{name: "+user+"}]}")
		if err != nil {
			t.Fatal(err)
		}
		applies := 0
		for _, object := range decode(t, manifests) {
			job, isJob := object.(*batchv1.Job)
			if !isJob {
				continue
			}
			old := existing[job.Name]
			if len(job.Name) > 63 || (old != nil && !reflect.DeepEqual(old, job)) {
				t.Errorf("Kubernetes rejects %s", job.Name)
			}
			if old == nil && job.Spec.Template.Spec.Containers[0].Command[1] == "apply" {
				applies++
			}
			if ttl := job.Spec.TTLSecondsAfterFinished; ttl == nil || *ttl > 0 {
				existing[job.Name] = job
			}
		}
		if applies != 1 {
			t.Errorf("%d jobs apply the user %s", applies, user)
		}
	}
}

// Claims get the label app.kubernetes.io/instance from their StatefulSet, by which Argo CD can take them for its own.
func TestClaimsAskNotToBePruned(t *testing.T) {
	claim := mustRender(t, "replicas: 3")["StatefulSet"].(*appsv1.StatefulSet).Spec.VolumeClaimTemplates[0]
	if got := claim.Annotations["argocd.argoproj.io/sync-options"]; got != "Prune=false,Delete=false" {
		t.Errorf("the options are %q", got)
	}
}

// The release may create these objects itself, and does that only after the job.
func TestJobBeforeAChangeWaitsForNoObject(t *testing.T) {
	const values = `
replicas: 3
tls: {issuerRef: {name: company}}
secretConfig: {ssl.key.password: {name: later, key: a}}
env: [{name: A, valueFrom: {configMapKeyRef: {name: later, key: a}}}]
files: [{mountPath: /a, configMap: {name: later}}, {mountPath: /b, projected: {sources: [{secret: {name: later}}]}}]
`
	for values, want := range map[string]int{values: 7, values + "security: {enabled: true}": 2} {
		objects := mustRender(t, values)
		count := func(job string) int {
			pod := objects[job].(*batchv1.Job).Spec.Template.Spec
			return strings.Count(fmt.Sprint(&pod), "Optional:*true")
		}
		if got := count("Job/barnabas-before"); got != want || count("Job/barnabas-after") > 1 {
			t.Errorf("%d optional objects, want %d; afterwards %d", got, want, count("Job/barnabas-after"))
		}
	}
}

func TestValuesRestoreAndRecover(t *testing.T) {
	for values, want := range map[string]string{
		"restore: {enabled: true, readOnly: true, before: " +
			"'2026-12-28T14:30:00Z'}": "restore /var/lib/barnabas/empty-at-restore --flag=--before=2026-12-28T14:30:00Z --flag=--read-only",
		"recover: {name: monday}":          "recover /var/lib/barnabas/recovered-monday",
		"recover: {name: monday, node: 0}": "recover /var/lib/barnabas/recovered-monday --node=0",
	} {
		objects := mustRender(t, secure+"declared: {topics: [{name: a}]}\n"+values)
		pod := podOf(objects).Spec
		step, broker := pod.InitContainers[1], pod.Containers[0]
		if got := strings.Join(step.Command[2:], " "); got != want || !reflect.DeepEqual(step.Env, broker.Env) ||
			!reflect.DeepEqual(step.VolumeMounts, broker.VolumeMounts) {
			t.Errorf("%s: the step is %s, or has other settings than the broker", values, got)
		}
		before := objects["Job/barnabas-before"].(*batchv1.Job).Spec.Template.Spec.Containers[0].Command
		hasLaterJobs := objects["Job/barnabas-after"] != nil || objects["Job/barnabas-apply"] != nil
		if slices.Contains(before, "--restores") != (step.Name == "restore") {
			t.Errorf("%s: before the change %v", values, before)
		}
		if slices.Contains(before, "--recovers") != strings.Contains(want, "--node") || hasLaterJobs != (step.Name == "restore") {
			t.Errorf("%s: before the change %v; jobs after it: %v", values, before, hasLaterJobs)
		}
	}
	for values, name := range map[string]string{
		"restore: {readOnly: true}":                      "restore.enabled",
		"{restore: {enabled: true}, recover: {name: a}}": "exclude",
		"recover: {node: 0}":                             "recover.name",
		"{replicas: 5, recover: {name: a, node: 3}}":     "node 3",
	} {
		if _, err := renderYAML(t, values); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: error %v, want one with %s", values, err, name)
		}
	}
}
