"""An HTTP service that knows nothing of Posthouse. It counts to 200, and waits at 100 for a line on its input."""

import http.server
import json
import sys


class Counter(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        word = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["word"]
        print(json.dumps(dict(self.headers)), flush=True)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for number in range(200):
            if number == 100:
                sys.stdin.readline()
            data = f"data: {word} {number}\n\n".encode()
            self.wfile.write(b"%x\r\n%b\r\n" % (len(data), data))
        self.wfile.write(b"0\r\n\r\n")


if __name__ == "__main__":
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Counter) as server:
        print(server.server_port, flush=True)
        server.serve_forever()
