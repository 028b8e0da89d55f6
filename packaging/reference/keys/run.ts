// Describes the keys of protocol/settings, which deploy.yaml and fleetd.yaml share.
import type { Note, Notes } from './types.ts'

export const CHECK: Notes = {
  http: 'An `http://` or `https://` URL. The check passes on a 2xx or 3xx response.',
  tls: {
    text: 'How the certificate of an `https://` URL is verified.',
    keys: {
      ca: {
        text: 'A PEM file with the only CAs to trust, absolute or relative to the slot.',
        default: 'the usual public CAs',
      },
      serverName: { text: 'The name to send, and to expect in the certificate.', default: "the URL's host" },
      skipVerify: { text: 'Accept any certificate.', default: '`false`' },
    },
  },
  tcp: '`HOST:PORT`, or a port on 127.0.0.1. The check passes when a connection is accepted.',
  exec: "A command line for `/bin/sh` or a list of arguments, run in the slot or inside the container, as the program's user. The check passes on exit 0.",
  interval:
    'The pause between two runs. A new program is checked more often until it first passes, so a long interval delays a deploy only if `successes` is above 1.',
  timeout: 'How long one run may take.',
  failures: 'How many failures in a row make the check fail.',
  successes: 'How many successes in a row make the check pass.',
}

const checks = (text: string): Note => ({
  text,
  keys: {
    name: {
      text: "The check's name in health reports and logs. It must be unique in its list.",
      default: 'its kind: `http`, then `http-2`',
    },
    ...CHECK,
    startPeriod: 'How long after a start failures do not count, unless the check has passed.',
  },
})

export const LAYER: Notes = {
  env: 'Environment variables for the program, its hooks and its checks.',
  hooks: {
    text: 'Shell commands that run around a replacement, in the current slot or inside the container. Exit 0 is success, 75 means "busy, retry later", and any other code is a failure.',
    keys: {
      ready: 'Decides whether the host may go down now. It runs before the host asks for a permit.',
      drain:
        'Takes the program out of service before it is stopped. If it fails, the host returns to service and retries after 30s, then four times as long each time, up to 6h.',
      undrain:
        'Puts a drained program back in service if it is not replaced after all. Without this hook, fleetd restarts a program that it supervises.',
      timeout: 'How long each hook may take.',
    },
  },
  checks: checks('Health checks, which must all pass. Each has exactly one of `http`, `tcp` and `exec`.'),
  keep: 'How many earlier slots (unpacked images) a host keeps for rollbacks.',
  drift: {
    text: 'How a host looks for files that differ from the image.',
    keys: {
      every: 'The pause between two comparisons of the slot with its image.',
      ignore: 'Paths in the slot, with everything below them, whose changes do not count as drift.',
    },
  },
  maxAge: {
    text: 'Reinstall the slot from its image at this age. Each host goes up to 10% earlier, so that not all are due at once.',
    default: 'no limit',
  },
}

export const PROGRAM: Notes = {
  ...LAYER,
  writable:
    'Scratch paths in the otherwise read-only slot. They last through restarts, but not through a deploy or rollback. A missing path is created as a directory, unless it has an extension and no final `/`. For a container: directories, relative to `/`, that start empty.',
  restartAfter: {
    text: 'How long a running program may fail its checks before it is restarted, or `never`. The host saves evidence first, and waits twice as long after each restart that does not help.',
    default: "half of an app's `placement.failover` time if it has one, otherwise `never`",
  },
  stopTimeout: 'How long the program has to exit after its stop signal. Every process that is left then gets SIGKILL.',
  stopSignal: {
    text: 'The signal that asks the program to stop. `SIG` may be left out.',
    default: "a container image's `STOPSIGNAL`, or `SIGTERM`",
  },
  killMode: {
    text: 'With `main`, the main process gets the stop signal first, and the others once it has exited. With `all`, they all get it at once. It does not apply to containers.',
    default: '`main`',
  },
  resources: {
    text: "Limits for the program and its child processes together. A program needs cgroup v2 and the Debian package's `root` or `unconfined` mode; any other host runs it without limits, and `fleetctl status` says so.",
    keys: {
      memory: {
        text: 'A size of at least 6M, such as `512M`. A program that uses more is killed and restarted. A deploy is refused if the limits on a host would add up to more than its memory.',
        default: 'no limit',
      },
      cpus: {
        text: "How many cores' worth of time the program gets, such as `1.5`. Beyond that it is slowed down.",
        default: 'no limit',
      },
    },
  },
}

export const PROGRAM_COMMAND: string =
  'A command line for `/bin/sh`, or a list of the program and its arguments. It runs in the slot and must stay in the foreground.'

export const CONTAINER_COMMAND: string =
  "For a container, a list replaces the image's `CMD`, and a command line replaces its `ENTRYPOINT` too and runs in `/bin/sh -c`."

const IGNORED = 'Accepted as in a Compose file, and ignored.'

export const CONTAINER: Notes = {
  ports: {
    text: 'The ports that a container publishes, each as `[[ADDRESS:]HOST_PORT:]CONTAINER_PORT[/udp]`, such as `"8080:80"`, or in the long form of Compose. A port may be a range. Checks and services use the host\'s port.',
    keys: {
      target: 'The port in the container.',
      published: { text: 'The port on the host.', default: 'chosen by the engine' },
      host_ip: { text: "The host's IP address to listen on.", default: 'every address' },
      protocol: { text: '`tcp`, `udp` or `sctp`.', default: '`tcp`' },
      name: IGNORED,
      app_protocol: IGNORED,
      mode: IGNORED,
    },
  },
  volumes: {
    text: 'The volumes that a container mounts, each as `[SOURCE:]TARGET[:ro]`, such as `"db:/var/lib/db"`, or in the long form of Compose. Each host has its own. A new named volume is filled from the image.',
    keys: {
      type: 'With `bind`, a `source` such as `db` means `./db`.',
      source: {
        text: "The name `db` is `FLEET_DATA/volumes/db` on the host, `db/main` is a directory in it, and `./db` is `FLEET_DATA/db`. An absolute path must exist, unless the short form has the option `create`, and a release needs `root` in the host's `releaseUsers` to mount it.",
        default: 'a volume that is deleted with the container',
      },
      target: 'The absolute path in the container.',
      read_only: { text: 'Mount the volume read-only.', default: '`false`' },
      nocopy: {
        text: 'Do not fill a new named volume from the image. The short form is `:nocopy`.',
        default: '`false`',
      },
    },
  },
  healthcheck: {
    text: "Whether the container image's `HEALTHCHECK` must pass as well as `checks`.",
    default: '`true`',
  },
}

export const SERVICE_PORT: string =
  "The port that callers connect to: the host's, or the app's own on the private network."

export const SERVICE: Notes = {
  port: SERVICE_PORT,
  protocol: 'The transport protocol.',
  weight: "This instance's share of the callers, as in an SRV record. With 0 it gets none.",
  drain:
    'How long the service is withdrawn from DNS before its program stops. Make it longer than callers cache an answer.',
  checks: checks('Further checks that must pass for this instance to be available.'),
}
