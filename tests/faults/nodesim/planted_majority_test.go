package nodesim

// bugsOfMajorities are in the election after a crash of all nodes. Histories with blackouts show them.
var bugsOfMajorities = []plantedBug{}
