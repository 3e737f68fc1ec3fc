package testcluster

import "syscall"

func sysProcAttr() *syscall.SysProcAttr { return nil }
