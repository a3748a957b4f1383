package testbed

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// reset returns the frame with which a rejecting firewall answers an Ethernet frame with an IPv4 packet. It is nil if
// the packet is not TCP, or is a reset itself.
func reset(frame []byte) []byte {
	const ethernet, header, rst, ack = 14, 20, 0x04, 0x10
	if len(frame) < ethernet+header || frame[ethernet+9] != unix.IPPROTO_TCP {
		return nil
	}
	ip := frame[ethernet:]
	tcp := ip[min(len(ip), 4*int(ip[0]&0x0f)):]
	if len(tcp) < header || tcp[13]&rst != 0 {
		return nil
	}
	addresses := slices.Concat(ip[16:20], ip[12:16])
	packet := slices.Concat([]byte{0x45, 0, 0, 2 * header, 0, 0, 0, 0, 64, unix.IPPROTO_TCP, 0, 0}, addresses)
	binary.BigEndian.PutUint16(packet[10:], checksum(packet))

	// Its sequence number is what the sender has acknowledged.
	segment := slices.Concat(tcp[2:4], tcp[0:2], tcp[8:12], []byte{0, 0, 0, 0, header << 2, rst, 0, 0, 0, 0, 0, 0})
	if opens(frame) {
		segment[13] |= ack
		binary.BigEndian.PutUint32(segment[8:], binary.BigEndian.Uint32(tcp[4:])+1)
	}
	binary.BigEndian.PutUint16(segment[16:], checksum(slices.Concat(addresses, []byte{0, unix.IPPROTO_TCP, 0, header}, segment)))
	return slices.Concat(frame[:ethernet], packet, segment)
}

// checksum is the Internet checksum of an even number of bytes.
func checksum(data []byte) uint16 {
	var sum uint32
	for word := range slices.Chunk(data, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}
