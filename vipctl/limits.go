package vipctl

// MaxBlockedVIPs is the number of present and former VIPs that the fence can block. It is the size of the map
// blocklist in fence/maps.bpf.h.
const MaxBlockedVIPs = 65536
