package platform

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// Background returns process attributes that let a child process outlive this process's console.
func Background() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP}
}
