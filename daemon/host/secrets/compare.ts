import {
  type Digest,
  FleetError,
  guessAt,
  mayCompareSecret,
  open,
  SECRET_COMPARISON,
  type SecretComparison,
  type SecretMatches,
  type Statement,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { CatalogReader } from './catalog.ts'
import { textOf } from './entry.ts'
import type { PeersInit, SecretPeers } from './peers.ts'
import type { SecretStore } from './store.ts'
import { CERTIFICATE, COMPARE } from './wire.ts'

const TIMEOUT_MS = 8_000
/** How many members are asked, one after the other, for versions that this host lacks. */
const MAX_ASKED = 8

export interface ComparerInit extends Pick<PeersInit, 'trust'> {
  readonly store: SecretStore
  readonly peers: SecretPeers
  readonly catalog: CatalogReader
}

/** Tells a key that could read a secret anyway whether it has a given value. Each holder checks the key itself. */
export class Comparer {
  constructor(private readonly init: ComparerInit) {
    init.peers.serve(COMPARE, bytes => this.answer(this.open(bytes)))
  }

  /** Leaves out the versions that no host compared. */
  async compare(group: string, bytes: Uint8Array, outer: AbortSignal): Promise<SecretMatches> {
    const { store, peers, catalog } = this.init
    const question = this.open(bytes)
    if (question.body.group !== group)
      throw new FleetError('bad-input', `the comparison was signed for group ${question.body.group}, not ${group}`)
    const matches = this.answer(question)
    const open = new Set(question.body.guesses.map(({ version }) => version).filter(each => !store.get(each)))
    if (open.size === 0) return matches
    const signal = timeLimit(TIMEOUT_MS, outer)
    const asked = new Set(question.body.guesses.map(({ version }) => version))
    const secrets = [...(await catalog.read(group, null, signal)).newest.values()].filter(({ id }) => asked.has(id))
    if (secrets.length < asked.size) return matches
    for (const { id } of peers.askable(group).slice(0, MAX_ASKED)) {
      try {
        // A guess is a hash of what is probably the value, so it goes only where the value may.
        const mayHold = peers.admission(id, await peers.ask(id, CERTIFICATE, null, signal))
        if (!secrets.every(mayHold)) continue
        for (const match of await peers.ask(id, COMPARE, bytes, signal))
          if (open.delete(match.version)) matches.push(match)
      } catch {
        // The member is down or too old, and another may answer.
      }
      if (open.size === 0) break
    }
    return matches
  }

  private open(bytes: Uint8Array): Statement<SecretComparison> {
    return open(SECRET_COMPARISON, this.init.trust.demand().fleet, bytes)
  }

  private answer({ signers, body }: Statement<SecretComparison>): { version: Digest; isSame: boolean }[] {
    const { policy } = this.init.trust.demand()
    return body.guesses.flatMap(({ version, guess }) => {
      const entry = this.init.store.get(version)
      if (entry?.payload == null || !mayCompareSecret(policy, signers, entry.statement)) return []
      return { version, isSame: guessAt(version, textOf(entry.payload)) === guess }
    })
  }
}
