// Package assign computes the target assignments of groups: [Uniform] and [Range] for consumer groups (KIP-848), [Shared]
// for share groups (KIP-932) and [Tasks] for streams groups (KIP-1071).
//
// The functions are pure, and know members, topics, partitions and tasks only by their indexes. Package group translates
// its ids and sets. The same input gives the same result, and a result that is passed back as the previous assignment
// stays as it is. The exceptions: a bound on the work was reached (maxPasses or searchStepsPerTask), [Tasks] has left threads
// uneven, or [Shared] has put off a handover between members.
//
// The test with the build tag peers runs each function beside the assignor of Apache Kafka that has the same purpose.
//
// TestRandomSequencesLong compares each assignor with Apache Kafka's. With the members in the same order, only [Shared] is ever less even
// or needs more moves. Apache Kafka's assignor of tasks puts them where their state is before it evens the processes, so it sometimes
// restores less state.
package assign
