package migrate

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/barnabas-mq/barnabas/internal/base/vfs"
)

// This file reads and writes the migration's own files, as plain JSON or packed, which is JSON in gzip.

func readBytes(file string) ([]byte, error) { return os.ReadFile(file) }

func readJSON(file string, v any) error { return readEncoded(file, v, json.Unmarshal) }

func readEncoded(file string, v any, decode func([]byte, any) error) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := decode(data, v); err != nil {
		return fmt.Errorf("%s is corrupt: %w", file, err)
	}
	return nil
}

func writeJSON(file string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS(), file, data)
}

// pack encodes v as compressed JSON.
func pack(v any) ([]byte, error) {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid
	err := errors.Join(json.NewEncoder(w).Encode(v), w.Close())
	return b.Bytes(), err
}

func unpack(data []byte, v any) error {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return err
	}
	data, err = io.ReadAll(r) // verifies the checksum
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}

func readPacked(file string, v any) error { return readEncoded(file, v, unpack) }

func writePacked(file string, v any) error {
	if file == "" { // the temporary file would be left in the working directory
		return errors.New("cannot store a value without a file name")
	}
	data, err := pack(v)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS(), file, data)
}

func digest(values ...any) (string, error) {
	h := sha256.New()
	err := json.NewEncoder(h).Encode(values)
	return hex.EncodeToString(h.Sum(nil)), err
}
