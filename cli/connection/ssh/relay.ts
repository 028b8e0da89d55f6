// The relay that runs on the remote host, between ssh and the daemon's socket. fleetctl sends the relay's code on each
// connection, so the host may run any fleetd version.
import { READY } from './process.ts'

/** The HTTP/2 flow control window. The default would limit a transfer to 64 KiB per round trip. */
export const WINDOW_BYTES = 8 * 1024 * 1024

/** Serves HTTP/2 on standard input and output, and connects each stream to the daemon's socket. */
export const RELAY_PROGRAM = `
  const server = require("http2").createServer({ maxSessionMemory: 256, settings: { initialWindowSize: ${WINDOW_BYTES} } });
  server.on("session", session => session.setLocalWindowSize(${WINDOW_BYTES}));
  server.on("stream", stream => {
    const socket = require("net").connect(process.argv[1]);
    stream.on("error", () => {}).on("close", () => socket.destroy());
    socket.on("connect", () => {
      if (stream.destroyed) return;
      stream.respond({ ":status": 200 });
      stream.pipe(socket).pipe(stream);
    });
    socket.on("error", error => stream.destroyed || stream.headersSent || stream.respond({ ":status": 502, code: error.code }));
    socket.on("close", () => stream.end().resume());
  });
  process.stdin.on("end", () => process.exit());
  process.stdout.on("error", () => process.exit());
  console.log("${READY}");
  server.emit("connection", require("stream").Duplex.from({ readable: process.stdin, writable: process.stdout }));
`.replaceAll(/\n\s*/g, ' ')

/** Defines the shell function `as_root COMMAND...`, which runs a command as root without a password prompt. */
export const AS_ROOT = `
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; return; fi
  sudo -n true || { echo "log in as root, or let $(id -un) use sudo without a password" >&2; exit 1; }
  sudo -n "$@"
}`

/**
 * A script that starts the relay. $1 is the relay program, and $2 is an optional path to the daemon's socket. Uses sudo
 * only if the user cannot access the socket.
 */
export const START_RELAY = `${AS_ROOT}
socket=$2
if [ -z "$socket" ]; then
  socket=/var/lib/fleetd/fleetd.sock
  own=$HOME/.local/share/fleetd/fleetd.sock
  if [ ! -d /var/lib/fleetd ] && [ -S "$own" ]; then socket=$own; fi
fi
installed=$(readlink -f "$(command -v fleetd)" 2>/dev/null)
for node in /usr/lib/fleetd/node "\${installed%/*}/node" "$(command -v node)" ""; do
  if [ -f "$node" ] && [ -x "$node" ]; then break; fi
done
if [ -z "$node" ]; then
  echo 'found neither fleetd nor node; install fleetd with "fleetctl host add"' >&2
  exit 1
fi
nearest=$socket
until [ -e "$nearest" ]; do nearest=$(dirname "$nearest"); done
if [ -w "$socket" ] || { [ -d "$nearest" ] && [ -x "$nearest" ]; }; then exec "$node" -e "$1" "$socket"; fi
as_root "$node" -e "$1" "$socket"`
