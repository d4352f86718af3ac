// The stores of hashicorp/raft in a cinnabar pool. It also builds with later versions of that.

module cinnabar/raftstore

go 1.19

require github.com/hashicorp/raft v1.1.2
