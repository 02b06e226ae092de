package ui

import (
	_ "embed"
	"html/template"
	"io"
)

// FolderPolicy is the Content-Security-Policy of a Folder. It has no sandbox, which would block the downloads.
const FolderPolicy = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"

//go:embed folder.html
var folderHTML string

var folderTemplate = template.Must(template.New("folder").Parse(folderHTML))

// A Folder is one page of the plain list of a public folder.
type Folder struct {
	Name        string
	Entries     []Entry
	HasParent   bool   // the folder above is public too
	IsLater     bool   // this is not the first page
	Next        string // the link to the next page, if there is one
	MayLackKeys bool
}

// An Entry is a key or a subfolder. Only Name is always set.
type Entry struct{ Name, Link, Size, Written string }

// Write writes the page as HTML.
func (f Folder) Write(w io.Writer) error { return folderTemplate.Execute(w, f) }
