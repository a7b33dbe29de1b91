package flink_test

import "time"

const century = 100 * 365 * 24 * time.Hour
