// The files that Caddy reads. Only the daemon can change them, and only the ingress can reach them.
//
//   ingress/                          closed to all but the group of the ingress's user
//     files/                          FLEET_INGRESS; a container has it mounted
//       caddy.json
//       root.crt                      the group's private authority
//       certificates/NAME             a chain and its key
//       routes/NAME/PATH/@SERVICE     an empty file
import { chmod, chown, mkdir, readdir, rm, rmdir, stat, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { FleetError, type settings } from '../../../protocol/index.ts'
import { INGRESS, readIfThere, unlessMissing, writeDurably } from '../../base/state/index.ts'
import { DNS_PORT, hasResolver, LOOPBACK_ADDRESS } from '../resolver/index.ts'
import { CERTIFICATES, caddyConfig, ROUTES, SERVICE_PREFIX } from './caddy-config.ts'
import { caddyPassword, keyPair, thumbprintOf } from './keys.ts'

export interface IngressProgram {
  readonly ingress: settings.IngressSettings
  readonly isContainer: boolean
  readonly group: string
  readonly secret: string
}

export interface IngressContent {
  readonly routes: readonly { readonly name: string; readonly path: string; readonly service: string }[]
  /** A name without a value keeps the certificate that it has. */
  readonly certificates: ReadonlyMap<string, string | undefined>
  readonly root: string | undefined
  /** False if the group may have further routes, which are then left alone. */
  readonly isComplete: boolean
}

export class IngressDirectory {
  readonly path: string

  constructor(dataDir: string) {
    this.path = join(dataDir, INGRESS, 'files')
  }

  /** Throws `refused` if Caddy could not find instances on this host. */
  verify({ dns }: settings.IngressSettings): void {
    if (dns === undefined && !hasResolver())
      throw new FleetError(
        'refused',
        'the ingress finds apps by DNS, but the host has no resolver; run "/usr/share/fleetd/set-resolver on", or set run.ingress.dns to the address of "fleetd --dns"',
      )
  }

  /** Writes Caddy's configuration. A container listens on all of its addresses, and has the host's resolver. */
  async configure({ ingress, isContainer, group, secret }: IngressProgram): Promise<void> {
    const config = caddyConfig({
      ...ingress,
      ...(isContainer ? { bind: undefined } : { dns: ingress.dns ?? `${LOOPBACK_ADDRESS}:${DNS_PORT}` }),
      directory: this.path,
      group,
      thumbprint: thumbprintOf(keyPair(secret, 'account')),
      password: caddyPassword(secret),
    })
    await this.write('caddy.json', JSON.stringify(config))
  }

  /** Lets the programs of a Unix group reach the files. */
  async admit(gid: number): Promise<void> {
    await chown(dirname(this.path), -1, gid)
    await chmod(dirname(this.path), 0o710)
  }

  /** False if the routes were deleted. */
  async hasRoutes(): Promise<boolean> {
    return (await unlessMissing(stat(join(this.path, ROUTES)))) !== undefined
  }

  /** Adds before it removes, so that a request never finds its route missing. */
  async update({ routes, certificates, root, isComplete }: IngressContent): Promise<void> {
    const wanted = new Map<string, string | undefined>([
      ...[...certificates].map(([name, pem]) => [join(CERTIFICATES, name), pem] as const),
      ...routes.map(({ name, path, service }) => [join(ROUTES, name, path, SERVICE_PREFIX + service), ''] as const),
    ])
    if (root !== undefined) await this.write('root.crt', root)
    for (const [file, content] of wanted) if (content !== undefined) await this.write(file, content)
    const routed = new Set(routes.map(({ name, path }) => join(ROUTES, name, path)))
    const isStale = (file: string): boolean => !wanted.has(file) && (isComplete || routed.has(dirname(file)))
    for (const top of [ROUTES, CERTIFICATES]) await this.prune(top, isStale)
  }

  /** Writes a file only if its content differs, so that a full disk does not prevent a restart. */
  private async write(file: string, content: string): Promise<void> {
    const path = join(this.path, file)
    if ((await readIfThere(path))?.toString() === content) return
    await mkdir(dirname(this.path), { recursive: true, mode: 0o700 })
    await mkdir(dirname(path), { recursive: true })
    // A route is an empty file, and Caddy would take its temporary file for a route too.
    await (content === '' ? writeFile(path, '') : writeDurably(path, content, 0o644))
    // The daemon's umask may have closed them.
    await chmod(path, 0o644)
    for (let at = dirname(path); at !== dirname(this.path); at = dirname(at)) await chmod(at, 0o755)
  }

  private async prune(directory: string, isStale: (file: string) => boolean): Promise<void> {
    const path = join(this.path, directory)
    for (const entry of (await unlessMissing(readdir(path, { withFileTypes: true }))) ?? []) {
      const file = relative(this.path, join(path, entry.name))
      if (entry.isDirectory()) await this.prune(file, isStale)
      else if (isStale(file)) await rm(join(this.path, file))
    }
    // This removes only an empty directory.
    await rmdir(path).catch(() => undefined)
  }
}
