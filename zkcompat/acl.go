package zkcompat

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-mq/barnabas/internal/interop/jute"
)

// This file validates znode ACLs and paths. ztree.Tree.May enforces the ACLs.

// maxACLBytes limits the size of an ACL, which is scanned for every request and watch event.
const maxACLBytes = 16 << 10

// aclBytes returns the encoded size of the entries.
func aclBytes(entries ...jute.ACL) (n int) {
	for _, a := range entries {
		n += 12 + len(a.Scheme) + len(a.ID)
	}
	return n
}

// fixACL validates and deduplicates an ACL as PrepRequestProcessor.fixupACL does. The scheme "auth"
// expands to proven, the client's authenticated identities.
func fixACL(acl, proven []jute.ACL) ([]jute.ACL, bool) {
	var out []jute.ACL
	size := 0
	add := func(a jute.ACL) {
		size += aclBytes(a)
		if !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	for _, a := range acl {
		switch a.Scheme {
		case "world":
			if a.ID != "anyone" {
				return nil, false
			}
			add(a)
		case "auth":
			if len(proven) == 0 {
				return nil, false
			}
			for _, known := range proven {
				add(jute.ACL{Perms: a.Perms, Scheme: known.Scheme, ID: known.ID})
			}
		case "digest":
			if strings.Count(a.ID, ":") != 1 || strings.HasSuffix(a.ID, ":") {
				return nil, false
			}
			add(a)
		case "sasl", "x509":
			if a.ID == "" {
				return nil, false
			}
			add(a)
		case "ip":
			if !validIP(a.ID) {
				return nil, false
			}
			add(a)
		default:
			return nil, false
		}
		if size > maxACLBytes {
			return nil, false
		}
	}
	return out, len(out) > 0
}

// validIP accepts an address or address/bits (IPAuthenticationProvider.isValid).
func validIP(s string) bool {
	addr, bits, slash := strings.Cut(s, "/")
	ip, err := netip.ParseAddr(addr)
	if err != nil || !slash {
		return err == nil
	}
	n, err := strconv.Atoi(bits)
	return err == nil && n >= 0 && n <= ip.BitLen()
}

// wireACL returns the ACL that clients see. A znode without one is open.
func wireACL(acl []jute.ACL) []jute.ACL {
	if len(acl) == 0 {
		return jute.OpenACL
	}
	return acl
}

// hasParent is the preliminary path check: the path must contain a slash and no NUL.
func hasParent(path string) bool {
	return strings.IndexByte(path, '/') >= 0 && strings.IndexByte(path, 0) < 0
}

// validPath is org.apache.zookeeper.common.PathUtils.validatePath.
func validPath(path string) bool {
	if path == "" || path[0] != '/' {
		return false
	}
	if path == "/" {
		return true
	}
	for seg := range strings.SplitSeq(path[1:], "/") {
		if seg == "" || seg == "." || seg == ".." {
			return false
		}
	}
	return !strings.ContainsFunc(path, isForbiddenInPath)
}

func isForbiddenInPath(r rune) bool {
	isControl := r <= 0x1f || (r >= 0x7f && r <= 0x9f)
	isSurrogateOrPrivate := r >= 0xd800 && r <= 0xf8ff
	isSpecialOrSupplementary := r >= 0xfff0 // ZooKeeper sees the latter as surrogate pairs
	return isControl || isSurrogateOrPrivate || isSpecialOrSupplementary
}
