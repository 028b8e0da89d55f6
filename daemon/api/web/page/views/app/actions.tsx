// The buttons that `fleetctl ui` offers, their confirmation, and the progress of what they start.
import { useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import {
  ACTION_PATH,
  type ActionRequest,
  type ActionView,
  RIGHTS_PATH,
  type Rights,
} from '../../../../../../protocol/api/page-actions.ts'
import type { AppView, RolloutStatusView } from '../../../../../../protocol/index.ts'
import { Access } from '../../access.tsx'
import { printable } from '../../format.ts'
import { send, useAnswer, valueIn } from '../../live.ts'
import { type Proposal, proposalsFor, signCommand } from './proposals.ts'

/** Only the poll of rights reaches the daemon. */
const POLL_MS = { rights: 30_000, running: 500, idle: 3_000 }

type AppRef = { readonly group: string; readonly app: string }

export interface Controls extends AppRef {
  readonly rights: Rights | undefined
  readonly mayAct: boolean
  readonly isBusy: boolean
  /** The action whose progress or result is shown. */
  readonly shown: ActionView | undefined
  readonly proposal: Proposal | undefined
  show(action: ActionView | undefined): void
  propose(proposal: Proposal | undefined): void
}

const pathFor = (path: string, { group, app }: AppRef): string => `.${path}?${new URLSearchParams({ group, app })}`

export function useControls(ref: AppRef): Controls {
  const { hasActions } = useContext(Access)
  const [shown, show] = useState<ActionView>()
  const [proposal, propose] = useState<Proposal>()
  const isBusy = shown?.state === 'running'
  const rights = valueIn(useAnswer<Rights>(hasActions && pathFor(RIGHTS_PATH, ref), POLL_MS.rights))
  const everyMs = isBusy ? POLL_MS.running : POLL_MS.idle
  const answer = useAnswer<ActionView | null>(hasActions && pathFor(ACTION_PATH, ref), everyMs, {
    refreshOn: shown?.id,
  })
  // This also picks up an action that was started before a reload, or in another tab.
  useEffect(() => {
    const newest = valueIn(answer)
    if (newest != null && (newest.state === 'running' || newest.id === shown?.id)) show(newest)
    else if (answer.state === 'refused' && isBusy) show({ ...shown, state: 'unknown' })
  }, [answer])
  return { ...ref, rights, mayAct: rights?.refusal === null, isBusy, shown, show, proposal, propose }
}

interface Props {
  readonly app: AppView | undefined
  readonly status: RolloutStatusView | undefined
  readonly controls: Controls
}

export function Actions({ app, status, controls }: Props) {
  const { mayAct, isBusy, shown, proposal, propose } = controls
  return (
    <>
      <div class="buttons">
        {mayAct &&
          app !== undefined &&
          proposalsFor(app, status).map(each => (
            <button key={each.button} type="button" disabled={isBusy && !each.isOrder} onClick={() => propose(each)}>
              {each.button}
            </button>
          ))}
      </div>
      {shown !== undefined && <Progress key={shown.id} action={shown} dismiss={() => controls.show(undefined)} />}
      {proposal !== undefined && <Confirmation proposal={proposal} controls={controls} />}
    </>
  )
}

function Confirmation({ proposal, controls }: { proposal: Proposal; controls: Controls }) {
  const dialog = useRef<HTMLDialogElement>(null)
  const [id] = useState(() => crypto.randomUUID())
  const [action, setAction] = useState(proposal.action)
  const [problem, setProblem] = useState('')
  useLayoutEffect(() => dialog.current!.showModal(), [])
  const signatures = proposal.isOrder ? 1 : (controls.rights?.signatures ?? 1)
  const confirm = async (event: Event): Promise<void> => {
    event.preventDefault()
    if (signatures > 1) return
    const request: ActionRequest = { id, seen: proposal.seen, action }
    const reply = await send<ActionView>(pathFor(ACTION_PATH, controls), request)
    if (reply.state === 'refused') return setProblem(reply.reason)
    controls.show(reply.value)
    dialog.current?.close()
  }
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={() => controls.propose(undefined)}>
      <form onSubmit={confirm}>
        <h2 id="question">{proposal.question}</h2>
        <p>{proposal.effect}</p>
        {action.verb === 'scale' && (
          <label class="file">
            Replicas
            <input
              type="number"
              min={1}
              required
              defaultValue={action.replicas}
              onInput={({ currentTarget }) => setAction({ verb: 'scale', replicas: Number(currentTarget.value) })}
            />
          </label>
        )}
        {signatures > 1 && (
          <p class="why">
            This needs the signatures of {signatures} operators. Run <code>{signCommand(controls, action)}</code>, and
            have the others run <code>fleetctl rollout approve plan.signed</code>.
          </p>
        )}
        <p class="problem payload" role="alert">
          {problem}
        </p>
        <div class="buttons">
          <button type="button" onClick={() => dialog.current!.close()}>
            Cancel
          </button>
          {signatures === 1 && (
            <button type="submit" class="primary">
              {proposal.button}
            </button>
          )}
        </div>
      </form>
    </dialog>
  )
}

const NOUNS: Readonly<Record<ActionView['verb'], string>> = {
  restart: 'restart',
  rollback: 'rollback',
  promote: 'promotion',
  scale: 'scaling',
  stop: 'stop',
  start: 'start',
}

const OUTCOMES: Readonly<Record<ActionView['state'], string>> = {
  running: 'is in progress …',
  done: 'is done.',
  failed: 'did not succeed.',
  unknown: 'was lost from sight. If the fleet had accepted it, it goes on.',
}

function Progress({ action: { verb, state, output }, dismiss }: { action: ActionView; dismiss: () => void }) {
  const box = useRef<HTMLDivElement>(null)
  useEffect(() => void box.current!.scrollIntoView({ block: 'center' }), [])
  return (
    <div ref={box} class={`action card is-${state}`}>
      <div class="between">
        <b role="status">
          The {NOUNS[verb]} {OUTCOMES[state]}
        </b>
        {state !== 'running' && (
          <button type="button" onClick={dismiss}>
            Dismiss
          </button>
        )}
      </div>
      <pre>{printable(output.trimEnd())}</pre>
    </div>
  )
}
