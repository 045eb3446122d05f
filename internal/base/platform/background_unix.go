//go:build unix

package platform

import "syscall"

// Background returns process attributes that let a child process outlive this process's terminal.
func Background() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
