package quorumapi

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// zeroLevelFeaturesVersion is the first ApiVersions version that may list a feature with minimum level 0. Java clients
// before 3.9 fail on such features.
const zeroLevelFeaturesVersion = 4

// AddFeatures adds the supported and the finalized feature levels to the response (KIP-584).
//
// Features such as share.version and streams.version are omitted, because clients would switch to protocols that
// Skiff lacks. The features epoch is the metadata offset; it must never decrease, because Java clients keep the levels
// with the highest epoch. It stays -1 (unknown) if img is nil.
func AddFeatures(resp *kmsg.ApiVersionsResponse, img *fsm.Image) {
	supported := append(fsm.Supported(), fsm.Derived()...)
	for _, f := range supported {
		if f.Min == 0 && resp.Version < zeroLevelFeaturesVersion {
			continue
		}
		resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{
			Name: f.Name, MinVersion: int16(f.Min), MaxVersion: int16(f.Max),
		})
	}
	if img == nil {
		return
	}
	resp.FinalizedFeaturesEpoch = img.AppliedOffset()
	for _, f := range supported {
		if level := int16(img.FinalizedLevel(f.Name)); level > 0 {
			resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{
				Name: f.Name, MinVersionLevel: level, MaxVersionLevel: level,
			})
		}
	}
}
