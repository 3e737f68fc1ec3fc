package pipeline

import (
	"maps"
	"slices"
)

// OperationNames returns the operations of both kinds of pipeline.
func OperationNames() []string {
	return slices.AppendSeq(slices.Collect(maps.Keys(commandProtocol.operations)), maps.Keys(readProtocol.operations))
}
