#include "go_asm.h"
#include "textflag.h"

// SPLAT sets each byte of the register y, whose lower half is x, to c.
#define SPLAT(c, x, y) MOVL $c, AX; VMOVD AX, x; VPBROADCASTB x, y

// func fillTable(t *table, src *byte, n int)
TEXT ·fillTable(SB), NOSPLIT, $0-24
	MOVQ  t+0(FP), DI
	MOVQ  src+8(FP), SI
	MOVQ  n+16(FP), CX
	XORL  BX, BX
	VPXOR Y15, Y15, Y15
	SPLAT(1, X14, Y14)
	SPLAT(3, X13, Y13)
	SPLAT(7, X12, Y12)
	SPLAT(const_window, X11, Y11)
	SPLAT(60, X10, Y10)
	SPLAT(63, X9, Y9)

step:
	VMOVDQU  (SI)(BX*1), Y0 // Y0: the tags
	VPAND    Y13, Y0, Y1    // Y1: their kinds
	VPCMPEQB Y15, Y1, Y2    // Y2: which are literals
	VPCMPEQB Y14, Y1, Y3    // Y3: which are tagCopy1
	VPSRLW   $2, Y0, Y4
	VPAND    Y9, Y4, Y4     // Y4: their upper six bits
	VPADDB   Y14, Y4, Y5    // Y5: the length, except of tagCopy1

	// An element consists of its tag, and its literal or its offset.
	VPAND   Y2, Y5, Y6
	VPADDB  Y14, Y1, Y7
	VPADDB  Y6, Y7, Y7
	VMOVDQU Y7, table_size(DI)(BX*1)

	// Long literals and tagCopy4 are rare.
	VPCMPGTB Y10, Y6, Y6
	VPCMPEQB Y13, Y1, Y1
	VPOR     Y6, Y1, Y1  // Y1: which are rare

	// The tag of tagCopy1 has three bits of the length less 4, and the three upper bits of the offset.
	VPAND     Y12, Y4, Y4
	VPADDB    Y13, Y4, Y4
	VPADDB    Y14, Y4, Y4
	VPBLENDVB Y3, Y4, Y5, Y5        // Y5: the length
	VPSRLW    $5, Y0, Y0
	VPAND     Y12, Y0, Y0
	VMOVDQU   2(SI)(BX*1), Y7
	VPBLENDVB Y3, Y0, Y7, Y7        // Y7: the offset's high byte
	VMOVDQU   1(SI)(BX*1), Y6       // Y6: its low byte

	// A copy with the offset 0 is invalid.
	VPOR     Y6, Y7, Y0
	VPCMPEQB Y15, Y0, Y0
	VPANDN   Y0, Y2, Y0
	VPOR     Y0, Y1, Y1
	VPOR     Y1, Y5, Y5
	VMOVDQU  Y5, table_length(DI)(BX*1)

	VPSUBUSB Y11, Y6, Y0
	VPOR     Y7, Y0, Y0
	VPCMPEQB Y15, Y0, Y0 // Y0: which offsets are within the window
	VPAND    Y0, Y6, Y1
	VPANDN   Y1, Y2, Y1
	VPADDB   Y1, Y1, Y1
	VMOVDQU  Y1, table_windowOffset(DI)(BX*1)

	// The unpacking works within each half of a register, so the halves are stored one by one.
	VPOR         Y0, Y2, Y0
	VPANDN       Y6, Y0, Y6
	VPANDN       Y7, Y0, Y7
	VPUNPCKLBW   Y7, Y6, Y0
	VPUNPCKHBW   Y7, Y6, Y1
	VMOVDQU      X0, table_otherOffset(DI)(BX*2)
	VMOVDQU      X1, (table_otherOffset+16)(DI)(BX*2)
	VEXTRACTI128 $1, Y0, (table_otherOffset+32)(DI)(BX*2)
	VEXTRACTI128 $1, Y1, (table_otherOffset+48)(DI)(BX*2)

	ADDQ $const_vector, BX
	CMPQ BX, CX
	JLT  step
	VZEROUPPER
	RET

// MOVE copies 16 bytes of an element.
#define MOVE(at) VMOVDQU at(DX), X2; VMOVDQU X2, at(DI)

// func decodeByTable(dst []byte, d int, src *byte, s, n int, t *table, m *shuffles) (nextD, nextS int)
TEXT ·decodeByTable(SB), NOSPLIT, $0-88
	MOVQ    dst_base+0(FP), R9
	MOVQ    dst_len+8(FP), R10
	LEAQ    -const_margin(R9)(R10*1), R10 // R10: the last address at which an element may begin
	MOVQ    d+24(FP), DI
	ADDQ    R9, DI                        // DI: the end of the output
	MOVQ    src+32(FP), R11
	INCQ    R11                           // R11: with s, the bytes of a literal
	MOVQ    s+40(FP), SI
	MOVQ    n+48(FP), R12
	MOVQ    t+56(FP), R8
	MOVQ    m+64(FP), R13
	VMOVDQU -const_window(DI), X0         // X0: the window

element:
	MOVBLZX table_size(R8)(SI*1), R14 // first, because the next element waits for it
	CMPQ    DI, R10
	JGT     done
	MOVWLZX table_otherOffset(R8)(SI*2), BX
	MOVQ    DI, DX
	SUBQ    BX, DX
	CMPQ    DX, R9
	JLT     done

	// A copy from the window ignores (DX). It loads from the input, where no store delays it.
	LEAQ    (R11)(SI*1), AX
	TESTL   BX, BX
	CMOVQEQ AX, DX
	MOVBLZX table_windowOffset(R8)(SI*1), AX
	VMOVDQU shuffles_repeat(R13)(AX*8), X1
	MOVBLZX table_length(R8)(SI*1), CX
	CMPL    CX, $const_window
	JGT     long

short:
	// The bytes come from the window if the mask X1 selects any, and otherwise from (DX).
	VPSHUFB   X1, X0, X2
	VPBLENDVB X1, (DX), X2, X2
	VMOVDQU   X2, (DI)
	VPSHUFB   shuffles_keep(R13)(CX*1), X0, X0
	VPSHUFB   shuffles_add(R13)(CX*1), X2, X2
	VPOR      X2, X0, X0

next:
	ADDQ CX, DI
	ADDQ R14, SI
	CMPQ SI, R12
	JLT  element

done:
	SUBQ R9, DI
	MOVQ DI, nextD+72(FP)
	MOVQ SI, nextS+80(FP)
	RET

long:
	CMPL  CX, $255
	JEQ   done
	TESTL AX, AX
	JNE   repeat

	// The offset is above 16, so a move reads only what earlier ones have written.
	MOVE(0)
	MOVE(16)
	MOVE(32)
	MOVE(48)
	VMOVDQU -const_window(DX)(CX*1), X0
	JMP     next

repeat:
	VPSHUFB X1, X0, X0
	VMOVDQU X0, (DI)
	ADDQ    $const_window, DI
	SUBL    $const_window, CX
	CMPL    CX, $const_window
	JGT     repeat
	JMP     short
