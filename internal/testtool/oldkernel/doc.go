// Package oldkernel emulates Linux 3.10 for a program and its descendants: a seccomp filter fails every
// newer system call with ENOSYS. Newer flags of old calls, /proc and the kernel's version remain as they are.
package oldkernel
