#include "textflag.h"

// func Prefetch(lines *[64]uintptr, n int)
TEXT ·Prefetch(SB), NOSPLIT, $0-16
	MOVQ lines+0(FP), SI
	MOVQ n+8(FP), CX
	LEAQ (SI)(CX*8), CX
	JMP  check

next:
	MOVQ       (SI), AX
	PREFETCHT0 (AX)
	ADDQ       $8, SI

check:
	CMPQ SI, CX
	JLT  next
	RET
