//go:build unix

// Package owner lets a command that runs as root change a broker's files safely. [SwitchToOwner] switches the process to the user that
// owns the broker's directory. Otherwise the broker could be unable to read the new files, and that user could use a link to make root
// overwrite another file. On Windows the package does nothing.
package owner

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// SwitchToOwner switches a process that runs as root to the user that owns dir, which is the user that runs the broker. There are
// two reasons. First, the broker must be able to read the files that the process writes. Second, the directory's owner could
// replace a file in it with a link to one of root's files, and a process running as root would then overwrite that file or
// change its owner.
//
// If the directory belongs to root, SwitchToOwner uses the owner of the nearest parent directory or link that does not belong to
// root, because that user could replace everything below it. If root owns all of them, nothing changes. The change of user
// cannot be undone.
func SwitchToOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	path, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	target, err := filepath.EvalSymlinks(path) // a link owned by root may point into another user's directory
	if err != nil {
		return err
	}
	for _, path := range append(pathAndAncestors(path), pathAndAncestors(target)...) {
		// For a symbolic link, the owner of the link counts. Only if that is root does the owner of its target count.
		info, err := os.Lstat(path)
		if err == nil && info.Mode()&fs.ModeSymlink != 0 && uidOf(info) == 0 {
			info, err = os.Stat(path)
		}
		if err != nil {
			return err
		}
		if uid := uidOf(info); uid != 0 {
			return switchToUser(uid, int(info.Sys().(*syscall.Stat_t).Gid))
		}
	}
	return nil
}

// IsOwn reports whether a file belongs to the user of this process. For a link, it checks the link itself, not its target.
func IsOwn(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && uidOf(info) == os.Geteuid()
}

// pathAndAncestors returns an absolute path and all directories above it, the nearest first.
func pathAndAncestors(path string) (all []string) {
	for ; ; path = filepath.Dir(path) {
		all = append(all, path)
		if path == filepath.Dir(path) {
			return all
		}
	}
}

func uidOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

func switchToUser(uid, gid int) error {
	groups := []int{gid}
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil { // key stores may be readable only through one of the user's groups
		ids, _ := u.GroupIds()
		for _, id := range ids {
			if n, err := strconv.Atoi(id); err == nil {
				groups = append(groups, n)
			}
		}
	}
	err := syscall.Setgroups(groups)
	if err == nil {
		err = syscall.Setgid(gid)
	}
	if err == nil {
		err = syscall.Setuid(uid)
	}
	if err != nil {
		return fmt.Errorf("switch to user id %d, the owner of the directory: %w", uid, err)
	}
	return nil
}
