package lan

import "math"

// A gapDetector is a cumulative sum test on the gaps in one sender's sequence numbers. Each gap
// adds gapScore, and each received frame subtracts one, so the score rises from about 4% loss. A gap
// counts once however long it is: a total outage is one event, and not packet loss.
const (
	gapScore = 25
	// confirmScore takes at least six gaps in close succession.
	confirmScore = 5 * gapScore
	// framesToClear is how many consecutive frames must arrive before confirmed loss ends. lossyPaths that
	// is likely to reach confirmScore is very unlikely to allow that, so the result does not flap.
	framesToClear = 600
	// averagedFrames is roughly how many of the latest frames the percentage covers.
	averagedFrames = 200
)

type gapDetector struct {
	score      int
	confirmed  bool
	cleanRun   int     // frames received since the last gap
	lost, sent float64 // decaying counts since the suspicion arose
}

// record counts a received frame, before which the given number of frames are missing.
func (d *gapDetector) record(missing int) {
	d.score = max(0, d.score-1)
	d.cleanRun++
	if missing > 0 {
		d.score = min(confirmScore, d.score+gapScore)
		d.cleanRun = 0
	}
	const decay = 1 - 1.0/averagedFrames
	d.lost = d.lost*decay + float64(missing)
	d.sent = d.sent*decay + float64(missing) + 1
	d.confirmed = d.confirmed || d.score == confirmScore
	if !d.isSuspicious() || d.cleanRun >= framesToClear {
		*d = gapDetector{}
	}
}

// suspect starts a suspicion without a gap. Repeated calls do not add up.
func (d *gapDetector) suspect() {
	if !d.isSuspicious() {
		d.score = gapScore
	}
}

func (d *gapDetector) isSuspicious() bool { return d.score > 0 || d.confirmed }

// percent returns the confirmed loss, which is at least 1, or zero if there is none.
func (d *gapDetector) percent() uint8 {
	if !d.confirmed {
		return 0
	}
	return uint8(math.Ceil(100 * d.lost / d.sent))
}
