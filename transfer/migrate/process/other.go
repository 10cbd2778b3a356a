//go:build !linux

package process

import (
	"context"
	"errors"
	"net"
)

var errNotLinux = errors.New("processes can be inspected only on Linux")

func RunLauncher() (int, bool)                              { return 0, false }
func Listening(context.Context, string) (*Process, error)   { return nil, errNotLinux }
func BoundAddresses(context.Context, int) ([]net.IP, error) { return nil, errNotLinux }
func Locking(string) (*Process, error)                      { return nil, errNotLinux }
func Receive(string, func() error) ([]net.Listener, error)  { return nil, errNotLinux }
func AwaitChild(int) error                                  { return errNotLinux }
func (*Process) Freeze(context.Context) error               { return errNotLinux }
func (*Process) Frozen() bool                               { return false }
func (*Process) Thaw() error                                { return errNotLinux }
func (*Process) Kill(context.Context) error                 { return errNotLinux }
func (*Process) Terminate(context.Context) error            { return errNotLinux }
func (*Process) Wait(context.Context) error                 { return errNotLinux }
func (*Process) Unit() string                               { return "" }
func (*Process) Listeners([]int) (Sockets, error)           { return nil, errNotLinux }
func (*Process) ResetConnections([]int) error               { return errNotLinux }
func (Command) Start(string, func(error)) error             { return errNotLinux }
func (Command) Run(context.Context) error                   { return errNotLinux }
func (Command) Check(context.Context) error                 { return errNotLinux }
func (*Process) CheckRunning() error                        { return errNotLinux }
func (*Process) CheckRestart(context.Context) error         { return errNotLinux }
func (*Sockets) Listen(string) error                        { return errNotLinux }
func (Sockets) RaiseBacklog() error                         { return errNotLinux }
func (Sockets) Send(string) error                           { return errNotLinux }
func (*Sockets) Close()                                     {}
