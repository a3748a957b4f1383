package metrics

import (
	"maps"
	"slices"

	"github.com/pgregent/regent/internal/health"
)

// WriteCertificates writes when the member's certificates expire.
func WriteCertificates(p *Page, used health.Certificates) {
	first := map[string]int64{}
	for _, c := range used.All {
		for _, setting := range c.Settings {
			if end, has := first[setting]; c.Witness == "" && (!has || c.NotAfter.Unix() < end) {
				first[setting] = c.NotAfter.Unix()
			}
		}
	}
	const name = "regent_certificate_expiry_timestamp_seconds"
	p.Family(Gauge, name, "Epoch seconds at which the first certificate in use expires, by the setting that names its file.")
	for _, setting := range slices.Sorted(maps.Keys(first)) {
		p.Sample(name, Whole(uint64(max(first[setting], 0))), Label{"setting", setting})
	}
}
