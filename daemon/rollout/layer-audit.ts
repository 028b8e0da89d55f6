import type { AuditKind, Digest } from '../../protocol/index.ts'
import type { Permit, ReplacementEffect, SlotMark } from '../../rollout/index.ts'
import type { LayerInit, Standing } from './layer-init.ts'

/** Tells the audit log how the replacement of a layer goes. A step that is done again is told of once. */
export interface LayerNotes {
  staged(image: Digest): void
  permitTaken(permit: Permit, group: string): void
  permitReturned(release: Extract<ReplacementEffect, { type: 'release' }>): void
  /** The driver has put `image` in the place of `from`, or launched a host with it. */
  flipped(image: Digest, from: Digest | null): void
  /** The slot that had these marks is not current any more. */
  unmarked(marks: readonly SlotMark[]): void
  /** At start: what runs may have been put in place by a daemon that this one took the place of. */
  found(): void
}

export function createLayerNotes(init: LayerInit, standing: Readonly<Standing>): LayerNotes {
  const { layer, driver, log } = init
  /** The permit and the staging that the audit log knows of. */
  let notedToken = init.intent?.token ?? 0
  let notedStaging: Digest | undefined

  const name = (image: Digest | null): string =>
    image === null ? 'nothing' : (init.labelOf(image) ?? image.slice(0, 12))
  /** What a step has in common with others is the permit and the plan. */
  const note = (kind: AuditKind, text: string, detail: Record<string, string> = {}): void => {
    const { bound, plan: latest } = standing
    const plan = bound?.act === 'replace' ? bound.plan : latest?.id
    init.note({
      kind,
      subject: layer,
      text,
      detail: {
        layer,
        ...(plan === undefined ? {} : { plan }),
        ...(latest === undefined || latest.id !== plan ? {} : { generation: `${latest.body.generation}` }),
        ...(bound === null ? {} : { token: `${bound.token}` }),
        ...detail,
      },
    })
  }

  return {
    staged(image) {
      if (notedStaging !== image) note('staged', `${name(image)} is fetched, verified and unpacked`, { image })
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
      log.info({ layer, token, outcome, event: 'permit-returned' }, `layer ${layer}: permit ${token} is given back`)
      note('permit-returned', `permit ${token} is given back (${outcome}): ${reason}`, { outcome })
    },
    flipped(image, from) {
      const { bound } = standing
      const detail = { image, from: from ?? '' }
      if (driver.surge !== undefined)
        note('activated', `a host with ${name(image)} is launched beside this one, which runs ${name(from)}`, detail)
      else if (bound?.act === 'replace' && bound.failure !== null)
        note('rolled-back', `back from ${name(from)} to ${name(image)}: ${bound.failure}`, detail)
      else note('activated', `${name(image)} runs in the place of ${name(from)}`, detail)
    },
    unmarked(marks) {
      for (const { why } of marks)
        note(why === 'drift' || why === 'hotfix' ? why : 'taint', `the slot that was marked (${why}) is replaced`, {
          why,
          state: 'over',
        })
    },
    found() {
      const { bound } = standing
      if (bound?.act !== 'replace' || bound.failure !== null) return
      const { from, to } = bound
      if (to !== driver.current().digest || from === to) return
      const text = `${name(to)} runs in the place of ${name(from)}, as this daemon finds when it starts`
      note('activated', text, { image: to, from: from ?? '' })
    },
  }
}
