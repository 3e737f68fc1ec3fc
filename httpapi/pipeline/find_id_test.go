package pipeline

import (
	"strings"
	"testing"

	"github.com/sidelock/sidelock/httpapi/bind"
)

func TestFindID_RejectedLine_ReturnsTopLevelID(t *testing.T) {
	deep := strings.Repeat("[", 2000) + strings.Repeat("]", 2000)
	for line, want := range map[string]uint64{
		`{"id":7,"metadata":` + deep + `}`: 7,
		`{"metadata":` + deep + `,"id":7}`: 7,
		`{"op":"id","ID":"7"}`:             7,
		`{"id":7,"op":1,"op":2}`:           7,
		`{"id":18446744073709551615}`:      bind.MaxSafeJSONInteger,
		`{"metadata":{"id":7}}`:            0,
		`{"op":"id","7":7}`:                0,
		`{"id":[7]}`:                       0,
		`{"id":-7}`:                        0,
		`{"id":7,`:                         0,
		`{"id":7}{"id":8}`:                 0,
		`["id",7]`:                         0,
		`7`:                                0,
		``:                                 0,
	} {
		if got := findID([]byte(line)); got != want {
			t.Errorf("findID(%.40q) = %d, want %d", line, got, want)
		}
	}
}
