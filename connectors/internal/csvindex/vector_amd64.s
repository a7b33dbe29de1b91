#include "go_asm.h"
#include "textflag.h"

// SPLAT sets all bytes of y, whose lower half is x, to c.
#define SPLAT(c, x, y) \
	MOVL         c, AX; \
	VMOVD        AX, x; \
	VPBROADCASTB x, y

// BITMAP stores the upper bits of the bytes of low and high in the field of the block at DI.
#define BITMAP(low, high, field) \
	VPMOVMSKB low, AX;       \
	VPMOVMSKB high, BX;      \
	MOVL      AX, field(DI); \
	MOVL      BX, (field+4)(DI)

// func classifyAVX2(blocks []block, text []byte, comma byte) (noQuoteOrCR bool)
TEXT ·classifyAVX2(SB), NOSPLIT, $0-57
	MOVQ    blocks_base+0(FP), DI
	MOVQ    blocks_len+8(FP), CX
	MOVQ    text_base+24(FP), SI
	MOVBLZX comma+48(FP), DX
	SPLAT(DX, X8, Y8)
	SPLAT($0x0a, X9, Y9)
	SPLAT($0x22, X10, Y10)
	SPLAT($0x0d, X11, Y11)
	XORL    DX, DX // not zero after a quote or a carriage return
	JMP     check

next:
	VMOVDQU  (SI), Y0
	VMOVDQU  32(SI), Y1
	VPCMPEQB Y0, Y9, Y2
	VPCMPEQB Y1, Y9, Y3
	BITMAP(Y2, Y3, block_newlines)
	VPCMPEQB Y0, Y8, Y4
	VPCMPEQB Y1, Y8, Y5
	VPOR     Y2, Y4, Y4
	VPOR     Y3, Y5, Y5
	BITMAP(Y4, Y5, block_ends)
	VPCMPEQB Y0, Y10, Y2
	VPCMPEQB Y1, Y10, Y3
	BITMAP(Y2, Y3, block_quotes)
	ORL      BX, AX
	ORL      AX, DX
	VPCMPEQB Y0, Y11, Y2
	VPCMPEQB Y1, Y11, Y3
	BITMAP(Y2, Y3, block_returns)
	ORL      BX, AX
	ORL      AX, DX
	ADDQ     $const_blockSize, SI
	ADDQ     $block__size, DI

check:
	SUBQ  $1, CX
	JGE   next
	TESTL DX, DX
	SETEQ noQuoteOrCR+56(FP)
	VZEROUPPER
	RET

// OFFSET clears the lowest bit of AX, and stores its offset, which counts from DX, at R10+at.
#define OFFSET(at) \
	TZCNTQ AX, BX; \
	BLSRQ  AX, AX; \
	ADDL   DX, BX; \
	MOVL   BX, at(R10)

// The offsets are stored in groups, whether or not that many bits are left, because a branch for
// each bit is mispredicted too often. The next block overwrites the surplus. The size of a group
// divides blockSize, so no block stores more offsets than that.
//
// func flattenAVX2(ends, newlines []int32, blocks []block) (nEnds, nNewlines int)
TEXT ·flattenAVX2(SB), NOSPLIT, $0-88
	MOVQ ends_base+0(FP), R8
	MOVQ newlines_base+24(FP), R9
	MOVQ blocks_base+48(FP), SI
	MOVQ blocks_len+56(FP), CX
	XORL DX, DX
	JMP  check

next:
	MOVQ    block_ends(SI), AX
	MOVQ    R8, R10
	POPCNTQ AX, BX
	LEAQ    (R8)(BX*4), R8

ends:
	OFFSET(0)
	OFFSET(4)
	OFFSET(8)
	OFFSET(12)
	OFFSET(16)
	OFFSET(20)
	OFFSET(24)
	OFFSET(28)
	ADDQ $32, R10
	CMPQ R10, R8
	JCS  ends

	MOVQ    block_newlines(SI), AX
	MOVQ    R9, R10
	POPCNTQ AX, BX
	LEAQ    (R9)(BX*4), R9

newlines:
	OFFSET(0)
	OFFSET(4)
	ADDQ $8, R10
	CMPQ R10, R9
	JCS  newlines

	ADDL $const_blockSize, DX
	ADDQ $block__size, SI

check:
	SUBQ $1, CX
	JGE  next
	SUBQ ends_base+0(FP), R8
	SHRQ $2, R8
	MOVQ R8, nEnds+72(FP)
	SUBQ newlines_base+24(FP), R9
	SHRQ $2, R9
	MOVQ R9, nNewlines+80(FP)
	RET

// func summarizeAVX2(text []byte) (quotes, loneReturns, high uint32)
TEXT ·summarizeAVX2(SB), NOSPLIT, $0-36
	MOVQ  text_base+0(FP), SI
	MOVQ  text_len+8(FP), CX
	SPLAT($0x0a, X9, Y9)
	SPLAT($0x22, X10, Y10)
	SPLAT($0x0d, X11, Y11)
	VPXOR Y4, Y4, Y4 // quotes
	VPXOR Y5, Y5, Y5 // lone returns
	VPXOR Y6, Y6, Y6 // upper bits
	JMP   check

next:
	VMOVDQU  (SI), Y0
	VPOR     Y0, Y6, Y6
	VPCMPEQB Y0, Y10, Y1
	VPXOR    Y1, Y4, Y4
	VPCMPEQB Y0, Y11, Y1
	VPCMPEQB 1(SI), Y9, Y2
	VPANDN   Y1, Y2, Y1
	VPOR     Y1, Y5, Y5
	ADDQ     $const_vectorSize, SI

check:
	SUBQ      $const_vectorSize, CX
	JGT       next
	VPMOVMSKB Y4, AX
	MOVL      AX, quotes+24(FP)
	VPMOVMSKB Y5, AX
	MOVL      AX, loneReturns+28(FP)
	VPMOVMSKB Y6, AX
	MOVL      AX, high+32(FP)
	VZEROUPPER
	RET

// func skipAVX2(text []byte, first *Set) int
TEXT ·skipAVX2(SB), NOSPLIT, $0-40
	MOVQ           text_base+0(FP), SI
	MOVQ           text_len+8(FP), CX
	MOVQ           first+24(FP), AX
	VBROADCASTI128 (AX), Y8
	SPLAT($0x0a, X9, Y9)
	SPLAT($0x22, X10, Y10)
	SPLAT($0x07, X11, Y11)
	MOVQ           $0x8040201008040201, AX
	VMOVQ          AX, X12
	VPBROADCASTQ   X12, Y12 // byte h is 1<<h
	VPXOR          Y13, Y13, Y13
	JMP            check

next:
	VMOVDQU   (SI), Y0
	VMOVDQU   1(SI), Y1   // the byte after each
	VPSHUFB   Y1, Y8, Y2  // its element of the set; zero if it is not ASCII
	VPSRLW    $4, Y1, Y1
	VPAND     Y11, Y1, Y1
	VPSHUFB   Y1, Y12, Y1 // its bit
	VPAND     Y1, Y2, Y2
	VPCMPEQB  Y2, Y13, Y2 // it is not in the set
	VPCMPEQB  Y0, Y9, Y1
	VPAND     Y1, Y2, Y2
	VPCMPEQB  Y0, Y10, Y1
	VPOR      Y1, Y2, Y2
	VPMOVMSKB Y2, AX
	TESTL     AX, AX
	JNE       done
	ADDQ      $const_vectorSize, SI

check:
	SUBQ $const_vectorSize, CX
	JGT  next

done:
	SUBQ text_base+0(FP), SI
	MOVQ SI, ret+32(FP)
	VZEROUPPER
	RET
