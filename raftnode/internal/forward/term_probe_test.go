package forward

import (
	"maps"
	"testing"
)

func TestTermProber_ResponseGoesToTheCallThatPrecededItsProbe(t *testing.T) {
	p := termProber{writer: newFrameWriter(nil)}
	got := map[string]uint64{}
	for _, call := range []string{"first", "replaced", "last"} {
		p.ProbeTerm(func(term uint64) { got[call] = term })
	}
	for i, wantProbes := range []int{1, 2, 2} { // the third response is unsolicited
		if probes := len(p.writer.buf) / frameHeaderSize; probes != wantProbes {
			t.Errorf("sent %d probes after %d responses, want %d", probes, i, wantProbes)
		}
		p.handleResponse([]byte{byte(7 + i)})
	}
	if want := map[string]uint64{"first": 7, "last": 8}; !maps.Equal(got, want) {
		t.Errorf("got terms %v, want %v", got, want)
	}
}
