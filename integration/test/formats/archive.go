package formats

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// ArchiveSuffix ends the name of an archive.
const ArchiveSuffix = ".tar.zst"

// Pack returns an archive of the files below dir. It keeps their permissions, times and hard links, but not their owners.
func Pack(dir string) ([]byte, error) {
	var packed bytes.Buffer
	compressor, err := zstd.NewWriter(&packed, zstd.WithEncoderLevel(zstd.SpeedBetterCompression))
	if err != nil {
		return nil, err
	}
	archive, files := tar.NewWriter(compressor), os.DirFS(dir)
	stored := map[string]fs.FileInfo{}
	err = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Format: tar.FormatPAX}
		if info.IsDir() {
			header.Typeflag = tar.TypeDir
			return archive.WriteHeader(header)
		}
		if !info.Mode().IsRegular() {
			return fmt.Errorf("%s is neither a regular file nor a directory", name)
		}
		for other, otherInfo := range stored {
			if os.SameFile(info, otherInfo) {
				header.Typeflag, header.Linkname = tar.TypeLink, other
				return archive.WriteHeader(header)
			}
		}
		stored[name] = info
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		header.Size = int64(len(data))
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err = archive.Write(data)
		return err
	})
	err = errors.Join(err, archive.Close(), compressor.Close())
	return packed.Bytes(), err
}

// Unpack extracts the entries of an archive whose names begin with prefix into dir.
func Unpack(file, prefix, dir string) error {
	packed, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	decompressor, err := zstd.NewReader(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	defer decompressor.Close()
	archive := tar.NewReader(decompressor)
	for {
		header, err := archive.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		to := filepath.Join(dir, filepath.FromSlash(header.Name))
		switch {
		case !strings.HasPrefix(header.Name, prefix):
		case header.Typeflag == tar.TypeDir:
			err = os.MkdirAll(to, fs.FileMode(header.Mode))
		case header.Typeflag == tar.TypeLink:
			err = os.Link(filepath.Join(dir, filepath.FromSlash(header.Linkname)), to)
		default:
			err = writeSparse(to, header, archive)
		}
		if err != nil {
			return err
		}
	}
}

// writeSparse writes a file with holes in place of its blocks of zeros, which fill most of a sample.
func writeSparse(path string, header *tar.Header, from io.Reader) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fs.FileMode(header.Mode))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Chtimes(path, header.ModTime, header.ModTime)) }()
	const blockSize = 64 << 10
	block, zeros := make([]byte, blockSize), make([]byte, blockSize)
	for at := int64(0); at < header.Size; at += blockSize {
		n := min(blockSize, header.Size-at)
		if _, err := io.ReadFull(from, block[:n]); err != nil {
			return err
		}
		if bytes.Equal(block[:n], zeros[:n]) {
			continue
		}
		if _, err := f.WriteAt(block[:n], at); err != nil {
			return err
		}
	}
	return f.Truncate(header.Size)
}
