import { FleetError } from '../../../../protocol/index.ts'
import type { ProgramInstance } from '../runtime.ts'
import type { Engine } from './engine.ts'

/** The maximum length of an env file line. Podman and Docker read the file with a 64 KiB line buffer. */
const MAX_LINE_BYTES = 65_000

/**
 * A multi-line or very long secret does not fit an env file, so it is passed in the environment of the engine's client,
 * where its name must mean nothing. podman starts many helpers, so it gets only names with these endings that way.
 */
const SECRET_ENDINGS = ['KEY', 'CERT', 'CERTIFICATE', 'CA', 'PEM', 'JSON', 'SECRET', 'TOKEN', 'PASSWORD', 'CREDENTIALS']
const ENGINE_PREFIX = /^(_|(BUILDAH|BUILDKIT|CONTAINERS?|DOCKER|FLEET|LD|OTEL|PODMAN|REGISTRY|SSH|STORAGE|XDG)_)/

/** Docker's client only talks to its daemon. These names are read by it, by Go, by the C library or by a shell. */
const READ_BY_DOCKER = new RegExp(
  [
    '^(BASH|GCONV|GETCONF|GLIBC|GRPC|LC|LIBC|MALLOC|NIS|NSS|OPENSSL|RES|RESOLV|SYSTEMD)_',
    '^(SSL_CERT_(FILE|DIR)|GO[A-Z]*|(ALL|HTTPS?|NO)_PROXY|PS[0-4]|NO_COLOR|POSIXLY_CORRECT)$',
    '^(BASHOPTS|CDPATH|DATEMSK|ENV|HOME|HOSTALIASES|IFS|LANG|LANGUAGE|LOCALDOMAIN|LOCPATH|MSGVERB|NLSPATH)$',
    '^(OPTIND|OLDPWD|PATH|PPID|PWD|SHELL|SHELLOPTS|SHLVL|TERM|TERMINFO|TMPDIR|TZ|TZDIR|ZONEINFO)$',
    // A shell drops such a variable.
    '[.-]',
  ].join('|'),
  'i',
)

const mayPassThroughClient = (name: string, engine: Engine['name']): boolean =>
  (SECRET_ENDINGS.includes(name.split('_').at(-1)!) || (engine === 'docker' && !READ_BY_DOCKER.test(name))) &&
  !ENGINE_PREFIX.test(name) &&
  process.env[name] === undefined

/** How variables are passed to the container. Secrets never go in `flags`, which any user on the host can read. */
export interface ContainerEnvironment {
  /** The content of the env file. */
  readonly file: string
  readonly flags: readonly string[]
  /** Added to the environment of the engine's client. */
  readonly client: Readonly<Record<string, string>>
  /** To be passed through podman's secret store. */
  readonly stored: Readonly<Record<string, string>>
}

/** Rejects a variable name that an engine could parse as a comment or a wildcard pattern. */
export function assertVariableName(name: string): void {
  if (/^[A-Za-z_][\w.-]*$/.test(name)) return
  throw new FleetError(
    'refused',
    `cannot pass the variable ${JSON.stringify(name)} to a container; use letters, digits, "_", "." and "-" in its name`,
  )
}

export function containerEnvironment(
  { env, run }: Pick<ProgramInstance, 'env' | 'run'>,
  engine: Engine['name'],
): ContainerEnvironment {
  let file = ''
  const flags: string[] = []
  const client: Record<string, string> = {}
  const stored: Record<string, string> = {}
  for (const [name, value] of Object.entries(env)) {
    assertVariableName(name)
    const line = `${name}=${value}`
    const isSecret = run.env[name] !== value && !name.startsWith('FLEET_TAG_')
    if (!/[\r\n]/.test(value) && Buffer.byteLength(line) < MAX_LINE_BYTES) file += `${line}\n`
    else if (!isSecret) flags.push(`--env=${line}`)
    else if (mayPassThroughClient(name, engine)) {
      flags.push(`--env=${name}`)
      client[name] = value
    } else if (engine === 'podman') stored[name] = value
    else
      throw new FleetError(
        'refused',
        `cannot pass secret ${name} to the container: a multi-line or very long secret is passed in the environment of Docker's client, which this name could affect; ` +
          'choose another name, mount it as a file, or make it a single line with base64 -w0',
      )
  }
  return { file, flags, client, stored }
}
