import { type AuditKind, type Digest, INSTALLED_SYSTEM, shortNameOf } from '../../../protocol/index.ts'
import type { Permit, ReplacementEffect, Taint } from '../../../rollout/index.ts'
import type { LayerInit, SharedLayerState } from './init.ts'

/** Writes the steps of a layer's replacement to the audit log. A repeated step is recorded once. */
export interface LayerAudit {
  staged(image: Digest): void
  permitTaken(permit: Permit, group: string): void
  permitReturned(release: Extract<ReplacementEffect, { type: 'release' }>): void
  /** Records that the driver replaced `from` with `image`, or launched a successor host with `image`. */
  flipped(image: Digest, from: Digest | null): void
  removed(image: Digest, reason: string): void
  /** Records that the slot with these taints has been replaced. */
  untainted(taints: readonly Taint[]): void
  /** At startup, logs an image switch that the previous daemon process made but may not have logged. */
  activatedBeforeRestart(): void
}

export function createLayerAudit(init: LayerInit, shared: Readonly<SharedLayerState>): LayerAudit {
  const { layer, driver, log } = init
  /** The last permit token and the last staged image that were written to the audit log. */
  let notedToken = init.intents.initial?.token ?? 0
  let notedStaging: Digest | undefined

  const name = (image: Digest | null): string =>
    image === null ? 'nothing' : (init.images.labelOf(image) ?? shortNameOf(image))
  const activatedText = (image: Digest, from: Digest | null): string =>
    from === null ? `started ${name(image)}` : `replaced ${name(from)} with ${name(image)}`
  /** Writes an audit entry tagged with the permit and the plan, so that one replacement's entries can be correlated. */
  const note = (kind: AuditKind, text: string, detail: Record<string, string> = {}): void => {
    const { intent, plan: latest } = shared
    const plan = intent?.act === 'replace' ? intent.plan : latest?.id
    init.note({
      kind,
      subject: layer,
      text,
      detail: {
        layer,
        ...(plan === undefined ? {} : { plan }),
        ...(latest === undefined || latest.id !== plan ? {} : { generation: `${latest.body.generation}` }),
        ...(intent === null ? {} : { token: `${intent.token}` }),
        ...Object.fromEntries(
          Object.entries(detail).map(([key, value]) => [key, value === INSTALLED_SYSTEM ? '' : value]),
        ),
      },
    })
  }

  return {
    staged(image) {
      if (notedStaging !== image && image !== INSTALLED_SYSTEM)
        note('staged', `${name(image)} was fetched, verified and unpacked`, { image })
      notedStaging = image
    },
    permitTaken({ token, kind }, group) {
      if (token === notedToken) return
      notedToken = token
      const text = `permit ${token} of group ${group} (${kind})`
      log.info({ layer, token, event: 'permit-taken' }, `layer ${layer}: ${text}`)
      note('permit-taken', text, { token: `${token}` })
    },
    permitReturned({ token, outcome, reason }) {
      if (outcome === 'ok') note('healthy', `${name(driver.current().digest ?? null)} is healthy, and peers confirm it`)
      log.info({ layer, token, outcome, event: 'permit-returned' }, `layer ${layer}: released permit ${token}`)
      note('permit-returned', `released permit ${token} (${outcome}): ${reason}`, { outcome })
    },
    flipped(image, from) {
      const { intent } = shared
      const detail = { image, from: from ?? '' }
      if (driver.surge !== undefined)
        note('activated', `launched a replacement host with ${name(image)}; this host runs ${name(from)}`, detail)
      else if (intent?.act === 'replace' && intent.failure !== null)
        note('rolled-back', `rolled back from ${name(from)} to ${name(image)}: ${intent.failure}`, detail)
      else note('activated', activatedText(image, from), detail)
    },
    removed: (image, reason) => note('activated', `stopped ${name(image)}: ${reason}`, { image: '', from: image }),
    untainted(taints) {
      for (const { why } of taints)
        note(
          why === 'drift' || why === 'hotfix' ? why : 'taint',
          `replaced the installed files that were marked for reinstallation (${why})`,
          {
            why,
            state: 'over',
          },
        )
    },
    activatedBeforeRestart() {
      const { intent } = shared
      const runs = driver.current().digest ?? (driver.system && INSTALLED_SYSTEM)
      const left = driver.system?.fellBackFrom()
      if (left !== undefined) {
        const text = `the host fell back from ${name(left)} to ${name(runs!)}`
        log.warn({ layer, event: 'fell-back' }, `layer ${layer}: ${text}`)
        note('rolled-back', text, { image: driver.current().digest ?? '', from: left })
      }
      if (intent?.act !== 'replace' || intent.from === intent.to) return
      const { from, to } = intent
      const report = driver.system?.report()
      const failure = intent.failure ?? (report?.state === 'failed' ? report.reason : null)
      if (failure === null && to === runs)
        note('activated', `${activatedText(to, from)} (found at daemon startup)`, { image: to, from: from ?? '' })
      // A rollback is normally logged when the daemon switches images. This operating system rollback happened before
      // the daemon started, so log it here.
      if (failure !== null && from === runs && driver.system !== undefined)
        note('rolled-back', `rolled back from ${name(to)} to ${name(from)}: ${failure}`, { image: from, from: to })
    },
  }
}
