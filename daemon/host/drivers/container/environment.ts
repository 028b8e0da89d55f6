import { FleetError } from '../../../../protocol/index.ts'
import type { ProgramInstance } from '../runtime.ts'

/** The maximum length of an env file line. Podman and Docker read the file with a 64 KiB line buffer. */
const MAX_LINE_BYTES = 65_000

/**
 * The name suffixes allowed for multi-line or very long secrets. Such secrets do not fit an env file, so they are
 * passed in the environment of the podman or docker client. Their names are restricted because an arbitrary variable
 * could affect the client, its helpers or the dynamic loader.
 */
const SECRET_ENDINGS = ['KEY', 'CERT', 'CERTIFICATE', 'CA', 'PEM', 'JSON', 'SECRET', 'TOKEN', 'PASSWORD', 'CREDENTIALS']
const ENGINE_PREFIX = /^(_|(BUILDAH|BUILDKIT|CONTAINERS?|DOCKER|FLEET|LD|OTEL|PODMAN|REGISTRY|SSH|STORAGE|XDG)_)/

const mayPassThroughClient = (name: string): boolean =>
  SECRET_ENDINGS.includes(name.split('_').at(-1)!) && !ENGINE_PREFIX.test(name) && process.env[name] === undefined

/** How variables are passed to the container. Secrets never go in `flags`, which any user on the host can read. */
export interface ContainerEnvironment {
  /** The content of the env file. */
  readonly file: string
  readonly flags: readonly string[]
  /** Added to the environment of the engine's client. */
  readonly client: Readonly<Record<string, string>>
}

/** Rejects a variable name that an engine could parse as a comment or a wildcard pattern. */
export function assertVariableName(name: string): void {
  if (/^[A-Za-z_][\w.-]*$/.test(name)) return
  throw new FleetError(
    'refused',
    `cannot pass the variable ${JSON.stringify(name)} to a container; use letters, digits, "_", "." and "-" in its name`,
  )
}

export function containerEnvironment({ env, run }: Pick<ProgramInstance, 'env' | 'run'>): ContainerEnvironment {
  let file = ''
  const flags: string[] = []
  const client: Record<string, string> = {}
  for (const [name, value] of Object.entries(env)) {
    assertVariableName(name)
    const line = `${name}=${value}`
    const isSecret = run.env[name] !== value && !name.startsWith('FLEET_TAG_')
    if (!/[\r\n]/.test(value) && Buffer.byteLength(line) < MAX_LINE_BYTES) file += `${line}\n`
    else if (!isSecret) flags.push(`--env=${line}`)
    else if (mayPassThroughClient(name)) {
      flags.push(`--env=${name}`)
      client[name] = value
    } else
      throw new FleetError(
        'refused',
        `cannot pass secret ${name} to the container: a multi-line or very long secret is passed in the environment of docker or podman, so it needs a name that cannot affect those tools; ` +
          `give it a name such as APP_TLS_KEY (ending in ${SECRET_ENDINGS.join(', ')}), or make it a single line with base64 -w0`,
      )
  }
  return { file, flags, client }
}
