package nodesim

// bugsOfCopies are in the choice of the copy that repairs a replica. Histories with damage show them.
var bugsOfCopies = []plantedBug{}
