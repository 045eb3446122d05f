package nodesim

const majorityFile = "metadata/controller/majority.go"

// bugsOfMajorities are in the election after a crash of all nodes. Histories with blackouts show them.
var bugsOfMajorities = []plantedBug{
	{"elects the shortest log of a majority", "", majorityFile, "	count := 0",
		"	if BUG { return slices.MinFunc(reports, func(x, y logReport) int { return x.end.Compare(y.end) }), len(reports) > replicas/2 }; count := 0"},
	{"does not note which replicas have synced", "", "broker/lifecycle/lifecycle.go", "n.Replicas.KeepUnsyncedAcks()",
		"if !BUG { n.Replicas.KeepUnsyncedAcks() }"},
	{"needs a minimum of 2 for a majority", "", "metadata/controller/eligible.go", "commitsNothing := isBelow || ", "commitsNothing := isBelow || !BUG && "},
}
