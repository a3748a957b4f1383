// Package web renders the web page that an agent serves at /ui, and the incident report.
//
// Both are rendered here, from a chronicle.History and the same templates. The page's script only reloads it and sends
// the requests that an operator confirms. Nothing is loaded from another host, and there is no build step: a browser
// gets the content of the directory "files".
package web
