// Package health finds incidents. An incident is a problem of a broker or its cluster, reported with its consequences and with the command
// that the operator should run next. Package incident lists the kinds of incidents.
//
// A [Watch] checks the state of the node every few seconds, and keeps the list of open incidents. It repairs nothing. It logs the
// beginning and the end of each incident, and an occasional reminder in between. /readyz, the gauge barnabas_incidents, the console,
// `cluster status` and `top` all show this list; the tools get it with adminapi.Incidents. One goroutine at a time may run the checks of a
// Watch.
//
// [NextStart] checks whether the running node could start again. These checks read files and run commands, which can hang, so they have
// goroutines of their own and cannot delay the Watch.
package health
