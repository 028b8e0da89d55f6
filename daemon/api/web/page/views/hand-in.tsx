import { useState } from 'preact/hooks'
import { readDocument, type SignedDocument } from '../document.ts'
import { send } from '../live.ts'
import { Section } from '../parts.tsx'

type State =
  | { readonly at: 'nothing' | 'unread' | 'sending' | 'taken' }
  | { readonly at: 'read'; readonly document: SignedDocument }
  | { readonly at: 'refused'; readonly document: SignedDocument; readonly reason: string }

/** The one way to change something from here: a document that an operator has signed elsewhere. */
export function HandIn() {
  const [state, setState] = useState<State>({ at: 'nothing' })
  const choose = async (file: File | undefined): Promise<void> => {
    if (file === undefined) return setState({ at: 'nothing' })
    const document = readDocument(await file.text())
    setState(document === undefined ? { at: 'unread' } : { at: 'read', document })
  }
  const submit = async (document: SignedDocument): Promise<void> => {
    setState({ at: 'sending' })
    const reason = await send(document.path, { statement: document.statement })
    setState(reason === undefined ? { at: 'taken' } : { at: 'refused', document, reason })
  }
  return (
    <Section title="Hand in a signed document">
      <p class="quiet">
        This page has no key. What an operator has signed elsewhere, with <code>--sign FILE</code> of{' '}
        <code>fleetctl rollout start</code>, <code>undo</code>, <code>pause</code> and the like, can be handed in here.
      </p>
      <label class="file">
        Signed document
        <input
          type="file"
          onClick={event => {
            // Otherwise nothing happens when the same file is chosen again, which may have another signature by now.
            event.currentTarget.value = ''
          }}
          onChange={event => void choose(event.currentTarget.files?.[0])}
        />
      </label>
      <div role="status">
        {state.at === 'unread' && <p class="problem">That is no plan, order or policy that was kept with --sign.</p>}
        {state.at === 'sending' && <p class="quiet">The daemon checks it …</p>}
        {state.at === 'taken' && <p class="why">The daemon has taken it.</p>}
        {state.at === 'refused' && <p class="problem">{state.reason}</p>}
        {(state.at === 'read' || state.at === 'refused') && (
          <>
            <p class="why">
              {state.document.says}
              {state.document.reason !== '' && `: ${state.document.reason}`}
              <br />
              <span class="quiet">{state.document.signed}</span>
            </p>
            <button type="button" onClick={() => void submit(state.document)}>
              {state.at === 'read' ? 'Hand it in' : 'Hand it in again'}
            </button>
          </>
        )}
      </div>
    </Section>
  )
}
