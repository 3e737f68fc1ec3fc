//go:build long

package patroni

import (
	"testing"
)

func TestPrimary_Faults_NoRowIsLost(t *testing.T) { inject(t, ofPrimary) }

func TestStore_Faults_NoRowIsLost(t *testing.T) { inject(t, ofStore) }
