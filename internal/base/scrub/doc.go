// Package scrub hides secrets in logs, reasons, answers and support bundles.
//
// A secret is recognized by its key, by the words before it, or because it was seen in such a place earlier. An
// operator's shell command may contain a secret in any form, so copies of the settings hide such commands entirely.
package scrub
