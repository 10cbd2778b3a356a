package console

import "slices"

// entry is a navigation link.
type entry struct {
	Path, Title string
	Current     bool
}

// section is a tab of the console, which leads to the first of its pages.
type section struct {
	title string
	pages []entry
}

var sections = []section{
	{"Cluster", []entry{
		{Path: "/", Title: "Overview"}, {Path: "/backup", Title: "Backup"},
		{Path: "/mirrors", Title: "Mirrors"}, {Path: "/limits", Title: "Limits"}, {Path: "/changes", Title: "Changes"},
	}},
	{"Groups", []entry{{Path: "/groups"}}},
	{"Topics", []entry{{Path: "/topics"}}},
	{"Clients", []entry{
		{Path: "/clients", Title: "All clients"}, {Path: "/transactions", Title: "Transactions"}, {Path: "/quotas", Title: "Quotas"},
	}},
	{"Security", []entry{{Path: "/users", Title: "Users"}, {Path: "/rights", Title: "ACLs"}}},
	{"ZooKeeper", []entry{{Path: "/zookeeper"}}},
}

// navigationAt returns the tabs, and the pages of the section that has the path here if there are several.
func navigationAt(here string) (tabs, pages []entry) {
	for _, s := range sections {
		i := slices.IndexFunc(s.pages, func(e entry) bool { return e.Path == here })
		tabs = append(tabs, entry{Path: s.pages[0].Path, Title: s.title, Current: i >= 0})
		if i >= 0 && len(s.pages) > 1 {
			pages = slices.Clone(s.pages)
			pages[i].Current = true
		}
	}
	return tabs, pages
}
