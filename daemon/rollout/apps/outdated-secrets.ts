// Tells the list of apps which of their secrets have newer values. That list is polled, so hosts are asked rarely.
import { type Digest, outdatedSecrets, type Release, secretsOf, secretTitle } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Secrets } from '../../host/secrets/index.ts'

const MAX_AGE_MS = 10_000
/** A host that hangs must not hold up the list. The answers of the others are used. */
const TIMEOUT_MS = 1_000

type Versions = ReadonlyMap<string, Digest>

class OutdatedSecrets {
  private readonly known = new Map<string, { at: number; generation: number; versions: Promise<Versions> }>()

  constructor(private readonly secrets: Pick<Secrets, 'catalog'>) {}

  /** `generation` is the group's newest. A later plan may have brought a version that was not known before. */
  async of(release: Release, group: string, generation: number): Promise<string[]> {
    if (Object.keys(secretsOf(release)).length === 0) return []
    let entry = this.known.get(group)
    if (entry?.generation !== generation || performance.now() - entry.at > MAX_AGE_MS) {
      entry = { at: performance.now(), generation, versions: this.read(group) }
      this.known.set(group, entry)
    }
    return outdatedSecrets(release, await entry.versions).map(({ name }) => secretTitle(name))
  }

  /** Call when a secret of the group has been set through this daemon. */
  changed(group: string): void {
    this.known.delete(group)
  }

  private async read(group: string): Promise<Versions> {
    const catalog = await this.secrets.catalog(group, null, timeLimit(TIMEOUT_MS)).catch(() => undefined)
    const set = [...(catalog?.newest.values() ?? [])].filter(({ body }) => body.payload !== null)
    return new Map(set.map(({ id, body }) => [body.name, id]))
  }
}

const instances = new WeakMap<object, OutdatedSecrets>()

/** Returns the one instance of a daemon, which the routes for apps and those for secrets share. */
export const outdatedSecretsIn = (secrets: Pick<Secrets, 'catalog'>): OutdatedSecrets =>
  instances.getOrInsertComputed(secrets, () => new OutdatedSecrets(secrets))
