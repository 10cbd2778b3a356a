package main

import (
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

// ignoreHangups keeps the broker running on SIGHUP until stop is called. Log rotation and
// certificate renewal hooks send that signal to request a reload, and systemd would count its
// default action as a clean exit.
func ignoreHangups(log *slog.Logger) (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	go func() {
		for range hangups {
			log.Info("ignoring SIGHUP: certificates and keytabs are reloaded when their files change, and the configuration file is read only at startup")
		}
	}()
	return func() {
		signal.Stop(hangups)
		close(hangups)
	}
}
