// Package disks has only tests. They fill the disk under a real primary.
package disks
