package connect

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-mq/barnabas/cli/cmdline"
	"github.com/barnabas-mq/barnabas/internal/base/lazyregexp"
	"github.com/barnabas-mq/barnabas/internal/base/textfile"
)

const (
	profileSuffix      = ".properties"
	defaultProfileFile = "default" // holds a profile's name
)

var (
	profileName  = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
	ErrNoProfile = errors.New("does not exist: see `barnabas profile list`")
)

// Profile is a named client properties file, which may also have addresses.
type Profile struct {
	File     string
	Settings map[string]string
}

// profilePath returns the path of a file in the profile directory.
func profilePath(file string) (path string, err error) {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if dir == "" {
		dir, err = os.UserConfigDir()
	}
	return filepath.Join(dir, "barnabas", "profiles", file), err
}

// LoadProfile reads a profile. With ErrNoProfile, it returns an empty one that can be saved.
func LoadProfile(name string) (p Profile, err error) {
	if !profileName.MatchString(name) {
		return p, cmdline.Usagef("profile name %q: use up to 64 letters, digits, dots, dashes and underscores, starting with a letter or digit", name)
	}
	if p.File, err = profilePath(name + profileSuffix); err != nil {
		return p, err
	}
	if p.Settings, err = ReadProperties(p.File, nil); errors.Is(err, os.ErrNotExist) {
		return Profile{p.File, map[string]string{}}, cmdline.Usagef("profile %s %w", name, ErrNoProfile)
	}
	return p, err
}

// FormatProperties returns settings as the text of a properties file.
func FormatProperties(settings map[string]string) string {
	escape := strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`, "\x00", `\u0000`)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&text, "%s=%s\n", key, escape.Replace(settings[key]))
	}
	return text.String()
}

// ProfileNames returns the names of the stored profiles.
func ProfileNames() (names []string, err error) {
	dir, err := profilePath("")
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), profileSuffix); ok && profileName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names, err
}

// DefaultProfile returns the name selected by `profile use`, or "". An account without a usable home
// directory has none.
func DefaultProfile() (string, error) {
	file, err := profilePath(defaultProfileFile)
	if err != nil {
		return "", nil
	}
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return "", nil
	}
	name, err := textfile.Read(file)
	return strings.TrimSpace(name), err
}

// SetDefaultProfile stores the name that DefaultProfile returns.
func SetDefaultProfile(name string) error {
	file, err := profilePath(defaultProfileFile)
	if err != nil {
		return err
	}
	return WritePrivateFile(file, name+"\n")
}

// WritePrivateFile atomically replaces a file with one that only its owner can read.
func WritePrivateFile(file, text string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(file), "*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), file)
}
