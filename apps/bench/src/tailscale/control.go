// Runs Tailscale's test coordination server on port 80 of the given address. Unlike cmd/testcontrol, it has no relay
// of its own, and announces the cmd/derper at the same address.
package main

import (
	"log"
	"net/http"
	"os"

	"tailscale.com/tailcfg"
	"tailscale.com/tstest/integration/testcontrol"
)

func main() {
	host := os.Args[1]
	relay := &tailcfg.DERPNode{Name: "hub", RegionID: 1, HostName: host, IPv4: host, IPv6: "none", InsecureForTests: true}
	region := &tailcfg.DERPRegion{RegionID: 1, RegionCode: "hub", Nodes: []*tailcfg.DERPNode{relay}}
	log.Fatal(http.ListenAndServe(host+":80", &testcontrol.Server{
		ExplicitBaseURL:         "http://" + host,
		DERPMap:                 &tailcfg.DERPMap{Regions: map[int]*tailcfg.DERPRegion{1: region}},
		DefaultNodeCapabilities: &tailcfg.NodeCapMap{tailcfg.NodeAttrDisableCaptivePortalDetection: nil},
		AllOnline:               true,
	}))
}
