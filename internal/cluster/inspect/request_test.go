package inspect_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

// asker is the gRPC service of a process that sends requests.
type asker struct {
	weirpb.UnimplementedAgentServiceServer
	inspect.Requests
}

func (a *asker) Answer(s grpc.ClientStreamingServer[weirpb.AnswerPiece, weirpb.Answered]) error {
	return a.Requests.Answer(s)
}

// connected returns an asker, and the client through which another process responds to it.
func connected(t *testing.T) (*asker, weirpb.AgentServiceClient) {
	t.Helper()
	var m network.Memory
	l, err := m.Listen("tcp", "")
	if err != nil {
		t.Fatal(err)
	}
	server, a := grpc.NewServer(), &asker{}
	weirpb.RegisterAgentServiceServer(server, a)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient("passthrough:///x", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return m.Dial(ctx, l.Addr().Network(), l.Addr().String())
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return a, weirpb.NewAgentServiceClient(conn)
}

func TestResponses(t *testing.T) {
	a, client := connected(t)
	large := bytes.Repeat([]byte("0123456789"), 100_000)
	for name, x := range map[string]struct {
		write func(context.Context, io.Writer) error
		want  string
		fails string
	}{
		"large": {func(_ context.Context, w io.Writer) error {
			_, err := w.Write(large)
			return err
		}, string(large), ""},
		"empty": {func(context.Context, io.Writer) error { return nil }, "", ""},
		"refused": {func(context.Context, io.Writer) error {
			return &inspect.Error{Kind: "not found", Code: "X", Text: "no log x"}
		}, "", "no log x"},
		"fails in the middle": {func(_ context.Context, w io.Writer) error {
			w.Write([]byte("ab"))
			return errors.New("disk")
		}, "ab", "disk"},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := a.Ask(t.Context(), &weirpb.Ask{}, func(m *weirpb.Ask) {
				go inspect.Reply(context.Background(), client, m.Id, x.write)
			})
			var got []byte
			if err == nil {
				got, err = io.ReadAll(r)
				r.Close()
			}
			if string(got) != x.want || (err == nil) != (x.fails == "") ||
				err != nil && !strings.Contains(err.Error(), x.fails) {
				t.Errorf("%d bytes, %v; want %d, %q", len(got), err, len(x.want), x.fails)
			}
			if e := (*inspect.Error)(nil); name == "refused" &&
				(!errors.As(err, &e) || e.Kind != "not found" || e.Code != "X") {
				t.Errorf("error %#v", err)
			}
		})
	}
}

// TestNotWanted checks that a caller that abandons its request ends the response, even while the
// responder has nothing to send.
func TestNotWanted(t *testing.T) {
	for name, write := range map[string]func(context.Context, io.Writer) error{
		"writes on": func(_ context.Context, w io.Writer) error {
			for {
				if _, err := w.Write(make([]byte, 1<<16)); err != nil {
					return err
				}
			}
		},
		"waits": func(ctx context.Context, w io.Writer) error {
			w.Write([]byte("first"))
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		for _, closes := range []bool{true, false} {
			a, client := connected(t)
			ended := make(chan error, 1)
			ctx, cancel := context.WithCancel(t.Context())
			r, err := a.Ask(ctx, &weirpb.Ask{}, func(m *weirpb.Ask) {
				go func() { ended <- inspect.Reply(context.Background(), client, m.Id, write) }()
			})
			if err != nil {
				t.Fatal(err)
			}
			if closes {
				r.Close()
			} else {
				cancel()
			}
			if err := <-ended; err == nil {
				t.Errorf("%s, the caller closes %v: the response ended without an error", name, closes)
			}
			cancel()
		}
	}
}

func TestNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q inspect.Requests
		if _, err := q.Ask(t.Context(), &weirpb.Ask{}, func(*weirpb.Ask) {}); !errors.Is(err, inspect.ErrNoResponse) {
			t.Errorf("error %v, want %v", err, inspect.ErrNoResponse)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := q.Ask(ctx, &weirpb.Ask{}, func(*weirpb.Ask) {}); !errors.Is(err, context.Canceled) {
			t.Errorf("error %v, want %v", err, context.Canceled)
		}
	})
}
