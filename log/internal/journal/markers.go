package journal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The files of the [journal] come and go, and a power cut can leave a new one empty. So the journal's directory does not show that a file
// with acknowledged records is missing, empty or short. Each file therefore has a marker: an empty file in the data directory, whose name has
// the file's number and size. The marker exists only while the file is complete and synced.
//
// A program without markers takes one for an empty file of version 1, and removes it with the journal. So no marker outlasts a downgrade.
const journalMarkerFormat = Prefix + "has-%d-%d"

// ParseMarker returns the number and the size of the file that a marker's name describes.
func ParseMarker(name string) (number, size int64, ok bool) {
	if !strings.HasPrefix(name, Prefix) {
		return 0, 0, false
	}
	_, err := fmt.Sscanf(name, journalMarkerFormat, &number, &size)
	return number, size, err == nil
}

// createMarker gives a marker to a new file, whose content and name are durable.
func (j *Journal) createMarker(f *journalFile, number int64) error {
	f.marker = filepath.Join(j.dir.Path, fmt.Sprintf(journalMarkerFormat, number, f.capacity))
	file, err := j.dir.FS.OpenFile(f.marker, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	if err := file.Close(); err != nil {
		return err
	}
	return j.dir.FS.SyncDir(j.dir.Path)
}

// oldJournalFiles returns the files that an earlier process has left, given their paths and those of the markers. That includes a file of
// which only the marker is left.
func (j *Journal) oldJournalFiles(paths []string) (files []*journalFile) {
	byPath := map[string]*journalFile{}
	for _, found := range paths {
		path := found
		number, size, isMarker := ParseMarker(filepath.Base(found))
		if isMarker {
			path = j.filePath(number)
			j.lastName.Store(max(j.lastName.Load(), number))
		}
		f := byPath[path]
		if f == nil {
			f = &journalFile{path: path, logs: map[Key]bool{}, isFull: true, isOld: true}
			byPath[path], files = f, append(files, f)
		}
		if isMarker {
			f.marker, f.capacity = found, size
		}
	}
	return files
}
