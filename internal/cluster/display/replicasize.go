package display

// GrowthTag is the tagged field of a partition in a DescribeLogDirs response that says by how many bytes
// a new replica differs from the described one, as a varint. Only clients with the ID CLIClient receive it.
const GrowthTag = 10102
