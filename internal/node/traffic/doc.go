// Package traffic reports who does what at one broker: the rates of clients, which package activity counts, the rates of
// partitions, and when each topic was last used. It keeps the last uses in a file, so that they survive a restart.
//
// Brokers do not exchange any of this. Tools ask each broker, and package trafficapi combines the reports.
package traffic
