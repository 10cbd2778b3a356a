package zkcompat

import (
	"github.com/barnabas-mq/barnabas/internal/base/id"
	"github.com/barnabas-mq/barnabas/zkcompat/ztree"
)

// Watching describes the watchers of one path on this node.
type Watching struct {
	Data, Children []id.SessionID       // sessions with a data or child watch on the path
	Watches        map[id.SessionID]int // watch count of each session, over all paths
}

// Watching returns the watchers of path among the sessions connected to this node.
func (s *Server) Watching(path string) Watching {
	out := Watching{Watches: map[id.SessionID]int{}}
	s.treeMu.RLock()
	defer s.treeMu.RUnlock()
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()
	data, children := map[*conn]bool{}, map[*conn]bool{}
	collect := func(who map[*conn]bool, t table, path string) {
		for i := range s.watches.paths[t][path] {
			who[s.watches.paths[t][path][i].c] = true
		}
	}
	collect(data, dataTable, path)
	collect(children, childTable, path)
	collect(data, persistentTable, path)
	collect(children, persistentTable, path)
	for p := path; p != ""; p = ztree.Parent(p) {
		collect(data, recursiveTable, p)
	}
	for session, c := range s.bySession {
		for _, paths := range c.armed {
			out.Watches[session] += len(paths)
		}
		if data[c] {
			out.Data = append(out.Data, session)
		}
		if children[c] {
			out.Children = append(out.Children, session)
		}
	}
	return out
}
