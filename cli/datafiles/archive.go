package datafiles

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// Export writes the path as a tar archive, with names relative to the log directory.
func (p *Path) Export(ctx context.Context, out io.Writer) error {
	names, err := p.prepare()
	if err != nil {
		return err
	}
	archive := tar.NewWriter(out)
	for _, name := range names {
		if err := addTree(ctx, archive, p.base, name); err != nil {
			return err // without the end marker, so that Import rejects the output
		}
	}
	return archive.Close()
}

// addTree follows symbolic links, because a partition directory may be a link to another disk.
func addTree(ctx context.Context, archive *tar.Writer, base, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, err := os.Open(filepath.Join(base, name))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	header, err := tar.FileInfoHeader(info, "")
	if err != nil {
		return err
	}
	header.Name = filepath.ToSlash(name)
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	if !info.IsDir() {
		_, err := io.Copy(archive, f)
		return err
	}
	children, err := f.Readdirnames(0)
	if err != nil {
		return err
	}
	for _, child := range children {
		if err := addTree(ctx, archive, base, filepath.Join(name, child)); err != nil {
			return err
		}
	}
	return nil
}

// Import unpacks a tar archive into a new batch, and returns its name. A failure leaves no batch.
func (p *Path) Import(ctx context.Context, in io.Reader) (string, error) {
	if p.String() != p.root {
		return "", fmt.Errorf("specify the log directory itself, %s", p.root)
	}
	batch, err := p.newBatch()
	if err != nil {
		return "", err
	}
	partial := batch + ".incomplete" // the name that remains if this process is killed
	if err := os.Rename(batch, partial); err != nil {
		return "", err
	}
	if err := unpack(ctx, tar.NewReader(strictEOF{in}), partial); err != nil {
		return "", errors.Join(fmt.Errorf("nothing was imported: %w", err), os.RemoveAll(partial))
	}
	if err := os.Rename(partial, batch); err != nil {
		return "", err
	}
	return batch, vfs.OS().SyncDir(filepath.Dir(batch))
}

// strictEOF fails if the input ends before the archive's end marker. Package tar accepts an archive
// that was truncated between two files.
type strictEOF struct{ io.Reader }

func (r strictEOF) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err == io.EOF {
		if n > 0 {
			return n, nil
		}
		err = errors.New("the archive is empty or truncated (kubectl exec and docker exec need -i)")
	}
	return n, err
}

func unpack(ctx context.Context, archive *tar.Reader, dir string) error {
	for ctx.Err() == nil {
		header, err := archive.Next()
		if err == io.EOF {
			return syncDirs(dir)
		} else if err != nil {
			return err
		}
		// No links are created, so a local name cannot lead outside dir.
		switch name := filepath.Join(dir, header.Name); {
		case !filepath.IsLocal(header.Name):
			err = fmt.Errorf("the archive's entry %q is outside the log directory", header.Name)
		case header.Typeflag == tar.TypeDir:
			err = os.MkdirAll(name, 0o750)
		case header.Typeflag == tar.TypeReg:
			err = unpackFile(name, header, archive)
		default:
			err = fmt.Errorf("the archive's entry %q is neither a regular file nor a directory", header.Name)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func unpackFile(name string, header *tar.Header, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o750); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, header.FileInfo().Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, os.Chtimes(name, header.ModTime, header.ModTime), f.Sync(), f.Close())
}

func syncDirs(root string) error {
	return filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return vfs.OS().SyncDir(name)
	})
}
