package main

import (
	"html/template"
	"regexp"
	"strings"
)

// quotedOrCode matches a quotation of a program's output, or a key or command between backticks.
var quotedOrCode = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|` + "`([a-z][\\w :\\[\\]]*)`")

// prose escapes a message for the HTML report, and sets its keys and commands as code. Quotations stay as they are.
func prose(text string) template.HTML {
	var html strings.Builder
	done := 0
	for _, match := range quotedOrCode.FindAllStringSubmatchIndex(text, -1) {
		if isQuotation := match[2] < 0; isQuotation {
			continue
		}
		html.WriteString(template.HTMLEscapeString(text[done:match[0]]))
		html.WriteString("<code>" + template.HTMLEscapeString(text[match[2]:match[3]]) + "</code>")
		done = match[1]
	}
	html.WriteString(template.HTMLEscapeString(text[done:]))
	return template.HTML(html.String())
}
