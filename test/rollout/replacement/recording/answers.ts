import { isLocalToken, type ReplacementEffect, type ReplacementInput } from '../../../../rollout/index.ts'
import type { Host } from './host.ts'
import { IMAGES, SELF } from './ledgers.ts'

type Effect<Type extends ReplacementEffect['type']> = Extract<ReplacementEffect, { type: Type }>
type Answer = ReplacementInput | undefined

/** Performs an effect as a daemon would, with faults. `token` is that of the permit under which it was issued. */
export function answerTo(host: Host, effect: ReplacementEffect, token: number | null): Answer {
  const { dice, disk, ledgers } = host
  const reason = `${effect.type} went wrong`
  const fails = dice.fault(`${effect.type} fails`)
  switch (effect.type) {
    case 'stage': {
      if (fails) return { type: 'stage-failed', image: effect.image, reason, isFinal: dice.oneIn(4) }
      if (host.startsFirst)
        return {
          type: 'staged',
          image: effect.image,
          conditions: { requires: {}, reversible: true, startsFirst: true },
        }
      const conditions = { requires: dice.oneIn(8) ? { base: IMAGES[0]! } : {}, reversible: dice.oneIn(2) }
      return { type: 'staged', image: effect.image, ...(dice.fault('conditions') && { conditions }) }
    }
    case 'ask-ready':
    case 'drain':
      if (host.startsFirst && effect.type === 'drain') return { type: 'drained', answer: 'ok', reason }
      return {
        type: effect.type === 'drain' ? 'drained' : 'ready',
        answer: fails ? dice.pick('busy', 'failed') : 'ok',
        reason,
      }
    case 'ask-permit':
      return grant(host, effect)
    case 'persist-intent':
      if (fails && effect.intent !== null) return { type: 'intent-not-persisted', reason }
      disk.intent = effect.intent
      if (effect.intent?.act === 'release') disk.attempts = effect.intent.attempts ?? disk.attempts
      return effect.intent === null ? undefined : { type: 'intent-persisted' }
    case 'reread': {
      const isLocal = ledgers.isLocal(token)
      const value = reaches(host, isLocal) ? ledgers.value(isLocal) : null
      if (dice.fault('the ledger changes during a read')) overtake(host)
      return { type: 'reread', asked: effect.asked, value }
    }
    case 'undrain':
      if (fails) return { type: 'undrain-failed', reason, isFinal: dice.oneIn(3) }
      host.started(disk.current)
      return { type: 'undrained' }
    case 'flip':
      if (effect.actBy !== null && host.now > effect.actBy)
        return { type: 'flip-failed', image: effect.image, why: 'late', reason }
      return flip(host, effect, fails)
    case 'remove':
      if (fails) return { type: 'remove-failed', reason }
      disk.current = null
      host.started(null)
      return { type: 'removed' }
    case 'confirm':
      return { type: 'confirmed', enough: !fails && !host.isOffline(), reason }
    case 'commit':
      if (host.startsFirst) return promote(host, fails)
      if (fails) return { type: 'commit-failed', reason }
      disk.report = { token: token!, state: 'committed' }
      return { type: 'committed' }
    case 'check-contact':
      return { type: 'contact-checked', isCutOff: fails || host.isOffline() }
    case 'release':
      return fails ? { type: 'not-released', gone: false, reason } : release(host, effect)
    case 'retire':
      if (fails) return { type: 'retire-failed', reason }
      // The run goes on as the new host.
      Object.assign(disk, { current: host.checked, intent: null, reinstall: null })
      return void host.boot()
    case 'already':
    case 'unwell':
      if (reaches(host, ledgers.isLocal())) ledgers.act({ ...effect, node: SELF }, ledgers.isLocal())
      return undefined
  }
}

const reaches = (host: Host, isLocal: boolean): boolean =>
  isLocal || !(host.isOffline() || host.dice.fault('no quorum'))

/** Tells the machine of a newer plan before the answer to its read arrives. */
function overtake(host: Host): void {
  const { ledgers, dice } = host
  if (!dice.oneIn(4)) return
  ledgers.start(false)
  host.input({ type: 'ledger', value: ledgers.group, plans: ledgers.known })
}

function grant(host: Host, { converges, failing }: Effect<'ask-permit'>): Answer {
  const { dice, ledgers } = host
  const isLocal = ledgers.isLocal()
  const lost = { type: 'not-granted', refusal: 'no-quorum', reason: 'no quorum' } as const
  if (!reaches(host, isLocal)) return lost
  const apps = host.isSystem() ? ['app', ...(dice.fault('new app') ? ['new'] : [])] : undefined
  const purpose = { ...(converges && { converge: 'app' }), ...(failing && { failing }) }
  const refusal = ledgers.act(
    { type: 'grant', node: SELF, zone: 'z', app: 'app', apps, unavailable: [], ...purpose },
    isLocal,
  )
  if (dice.fault('lost answer')) return lost
  const permit = ledgers.value(isLocal).permits.find(({ node, kind }) => node === SELF && kind !== 'drain')
  if (permit === undefined) return { type: 'not-granted', refusal: refusal ?? 'no-quorum', reason: 'refused' }
  return {
    type: 'granted',
    permit: dice.oneIn(4) && dice.fault('stale grant') ? { ...permit, token: permit.token - 1 } : permit,
    mayBeAbandoned: refusal !== undefined && !isLocal && ledgers.local !== undefined,
    apps,
    before: host.isSystem() ? { healthy: [], hadPeers: true } : undefined,
  }
}

function release(host: Host, effect: Effect<'release'>): Answer {
  const { dice, disk, ledgers } = host
  const isLocal = isLocalToken(effect.token) && ledgers.local !== undefined
  if (disk.intent?.act === 'release' && disk.intent.fallsBack) {
    disk.current = null
    host.started(null)
  }
  const lost = { type: 'not-released', gone: false, noQuorum: true, reason: 'no quorum' } as const
  if (!reaches(host, isLocal)) return lost
  const refusal = ledgers.act({ ...effect, node: SELF }, isLocal)
  if (dice.fault('lost answer')) return lost
  host.observe()
  return refusal === undefined ? { type: 'released' } : { type: 'not-released', gone: true, reason: 'refused' }
}

function promote({ dice, disk }: Host, fails: boolean): Answer {
  if (disk.intent?.act !== 'replace') return undefined
  const { to, token } = disk.intent
  if (fails) return { type: 'commit-failed', reason: 'not promoted', ...(dice.oneIn(2) && { isUnhealthy: true }) }
  Object.assign(disk, { current: to, reinstall: null, promotedUnder: token })
  return { type: 'committed', image: to }
}

function flip(host: Host, { image, actBy }: Effect<'flip'>, fails: boolean): Answer {
  const { dice, disk, kind } = host
  if (fails || (image === IMAGES[4] && dice.fault('v5 cannot start') !== dice.oneIn(2))) {
    const why = dice.pick('failed', 'failed', 'failed', 'failed', 'busy', 'busy', 'refused')
    return { type: 'flip-failed', image, why, reason: `the flip is ${why}` }
  }
  if (host.isSystem() && disk.intent?.act === 'replace') {
    const { token, failure } = disk.intent
    if (failure !== null) disk.report = null
    else if (kind === 'trial') disk.report = { token, state: 'on-trial' }
    else disk.report = actBy !== null && dice.oneIn(2) ? { token, state: 'switching' } : null
    if (disk.report?.state === 'switching') return void host.boot()
  }
  if (disk.intent?.act === 'replace' && disk.intent.startsFirst) {
    host.started(image)
    return { type: 'flipped', image, isBeside: true }
  }
  if (kind !== 'surge') Object.assign(disk, { current: image, reinstall: null })
  if (kind === 'trial' && !dice.oneIn(8)) return void host.boot()
  if (kind === 'agent' && dice.oneIn(2)) return void host.boot()
  host.started(image)
  host.input({ type: 'reinstall', reinstall: disk.reinstall })
  return { type: 'flipped', image }
}
