//go:build !linux

package program

import "os/exec"

// runAsChild runs a command. If this process ends first, the command runs to its end.
func runAsChild(cmd *exec.Cmd) error { return cmd.Run() }
