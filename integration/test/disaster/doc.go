// Package disaster tests disaster recovery between two mirrored clusters: `make chaos SCENARIO=mirror`.
package disaster
