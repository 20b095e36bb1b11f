module github.com/skiffmq/skiff

go 1.26
