// Package installs starts Barnabas in each way in which users install it, and tries it from another machine. It also upgrades
// each from the release before. A test is a bash script that runs in namespaces of its own, where machines.sh makes two
// machines. So it can use the default ports and paths, and it needs root.
package installs
