// Package facts defines what a broker reports about its own security to `barnabas security report`: its listeners, certificates,
// authorizer and so on. [Broker] is the response of one broker. It contains no secrets. Package securityreport evaluates it.
package facts
