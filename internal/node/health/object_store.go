package health

import (
	"maps"
	"slices"
	"strings"
)

// checkObjectStore makes one finding of all tasks that fail, because they mostly have one cause. It uses no state of the watch.
func (w *Watch) checkObjectStore() []finding {
	if w.RemoteFailures == nil {
		return nil
	}
	failures := w.RemoteFailures()
	if len(failures) == 0 {
		return nil
	}
	tasks := slices.Sorted(maps.Keys(failures))
	return []finding{{key: "remote", over: "Tiered storage no longer fails",
		cause: "Tiered storage fails (" + strings.Join(tasks, ", ") + "): " + failures[tasks[0]],
		do:    "run `barnabas doctor` with this broker's server.properties on its machine; records that are not copied stay on the disks, which can fill"}}
}
