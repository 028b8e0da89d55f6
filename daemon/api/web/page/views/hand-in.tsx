import { useState } from 'preact/hooks'
import { readDocument, type SignedDocument } from '../document.ts'
import { send } from '../live.ts'
import { Section } from '../parts.tsx'

type State =
  | { readonly at: 'nothing' | 'unread' | 'sending' | 'taken' }
  | { readonly at: 'read'; readonly document: SignedDocument }
  | { readonly at: 'refused'; readonly document: SignedDocument; readonly reason: string }

/** Submits a document that an operator signed elsewhere. */
export function HandIn() {
  const [state, setState] = useState<State>({ at: 'nothing' })
  const choose = async (file: File | undefined): Promise<void> => {
    if (file === undefined) return setState({ at: 'nothing' })
    const document = readDocument(await file.text())
    setState(document === undefined ? { at: 'unread' } : { at: 'read', document })
  }
  const submit = async (document: SignedDocument): Promise<void> => {
    setState({ at: 'sending' })
    const reply = await send(document.path, { statement: document.statement })
    setState(reply.state === 'answered' ? { at: 'taken' } : { at: 'refused', document, reason: reply.reason })
  }
  return (
    <Section title="Submit a signed document">
      <p class="quiet">
        Submit a file that an operator saved with <code>--sign FILE</code> of <code>fleetctl rollout start</code>,{' '}
        <code>undo</code>, <code>pause</code> or a similar command.
      </p>
      <label class="file">
        Signed document
        <input
          type="file"
          onClick={event => {
            // Clear the input, so that choosing the same file again (perhaps with another signature) fires an event.
            event.currentTarget.value = ''
          }}
          onChange={event => void choose(event.currentTarget.files?.[0])}
        />
      </label>
      <div role="status">
        {state.at === 'unread' && <p class="problem">This file is not a plan, order or policy saved with --sign.</p>}
        {state.at === 'sending' && <p class="quiet">Submitting …</p>}
        {state.at === 'taken' && <p class="why">The daemon accepted the document.</p>}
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
              {state.at === 'read' ? 'Submit' : 'Submit again'}
            </button>
          </>
        )}
      </div>
    </Section>
  )
}
