// Package stats keeps the information about one broker that the console shows but Kafka's protocol has no request for: metrics of the last
// few hours, authorization failures (denials) of the last hour, and the broker's version, connections and certificates. It also counts and
// searches topics, and provides the figures by which topics and groups are sorted.
//
// Every broker has a [Recorder]. The console of any broker sends it a [statsapi.Question] on behalf of a user, and gets a response that
// contains only what this user may see at that moment. The required permissions are:
//
//	a topic and its metrics  Describe on the topic
//	lag in a partition       Describe on the group and on the topic
//	a reader of a topic      Describe on the group and on the topic
//	a denial                 Describe on the cluster and on the resource that was denied
//	the features of a topic  DescribeConfigs on the topic
//	tenants                  Describe and DescribeConfigs on the cluster
//	everything else          Describe on the cluster
//
// A total includes only the parts that the user may see. All memory is bounded; see [MaxBytes]. Any number of goroutines
// may use a Recorder.
package stats
