// Package connect tests what a failover does to an application, in each way to connect that the manual describes.
package connect
