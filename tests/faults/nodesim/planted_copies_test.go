package nodesim

// bugsOfCopies are in the choice of the copy that repairs a replica. Histories with damage show them.
var bugsOfCopies = []plantedBug{
	{"ends the replay of a repair before the markers of the copy", "compaction", "log/internal/repair/producers.go", "(!p.isDoubted || len(p.undecided) == 0)",
		"(BUG || !p.isDoubted || len(p.undecided) == 0)"},
	{"does not repair from the object store", "compaction", "log/internal/replica/repair.go", "return (*r).ReadCopy(ctx, l, wanted)",
		"if !BUG { return (*r).ReadCopy(ctx, l, wanted) }"},
	{"takes the gaps of a compacted copy for losses", "compaction", "log/internal/repair/compaction.go", "	if !r.isCompacted() {",
		"if BUG && r.firstGap != (segment.OffsetRange{}) { return 0, r.lacksError(r.firstGap) }; if !r.isCompacted() {"},
}
