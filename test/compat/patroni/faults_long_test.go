//go:build long

package patroni

import (
	"testing"
)

func TestPrimary_Faults_NoRowIsLost(t *testing.T) { injectFaults(t, primaryFaults) }

func TestStore_Faults_NoRowIsLost(t *testing.T) { injectFaults(t, storeFaults) }
