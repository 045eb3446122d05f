package config

// similarKey returns the broker key that is most similar to an unknown name, or "" if none is similar.
func similarKey(name string) string {
	if listener, rest, ok := cutListenerPrefix(name); ok {
		if n := similarKey(rest); n != "" {
			return listenerPrefix + listener + "." + n
		}
		return ""
	}
	best, bestDistance := "", min(len(name)/4, 6)+1
	for _, k := range Keys(ScopeBroker) {
		if k.Release == ReleaseOld || k.Internal {
			continue
		}
		if d := EditDistance(lower(name), lower(k.Name), bestDistance); d < bestDistance {
			best, bestDistance = k.Name, d
		}
	}
	return best
}

func cutListenerPrefix(name string) (listener, rest string, ok bool) {
	if len(name) <= len(listenerPrefix) || name[:len(listenerPrefix)] != listenerPrefix {
		return "", "", false
	}
	after := name[len(listenerPrefix):]
	for i := range len(after) {
		if after[i] == '.' {
			return after[:i], after[i+1:], true
		}
	}
	return "", "", false
}

// EditDistance returns the number of insertions, deletions, substitutions and swaps of adjacent bytes that turn string a
// into string b. The result is capped at limit.
func EditDistance(a, b string, limit int) int {
	if d := len(a) - len(b); d >= limit || -d >= limit {
		return limit
	}
	var before, above, row []int
	above = make([]int, len(b)+1)
	for j := range above {
		above[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row = make([]int, len(b)+1)
		row[0] = i
		best := row[0]
		for j := 1; j <= len(b); j++ {
			change := above[j-1]
			if a[i-1] != b[j-1] {
				change++
			}
			row[j] = min(change, above[j]+1, row[j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
			best = min(best, row[j])
		}
		if best >= limit {
			return limit
		}
		before, above = above, row
	}
	return min(row[len(b)], limit)
}
