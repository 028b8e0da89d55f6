import { documentId, type Millis, type NodeId } from '../protocol/index.ts'
import type { Components } from './components.ts'
import type { Item } from './state/frames.ts'
import type { MembershipInput } from './state/types.ts'

/** Returns the function that routes each input to the components that it concerns. */
export function createInputHandler(components: Components): (now: Millis, input: MembershipInput) => void {
  const { self, output, table, overlay, neighbourhood, localNode, author, merger, sync, responder } = components
  const { detector, relays, tracker, awareness, absence, revoked, directAt } = components
  const { book, redial, neighbours, attached, cutOff, isIntermittent } = neighbourhood

  const wake = (now: Millis): void => {
    if (!attached() || !cutOff()) absence.informed(now)
    components.strays.placeBatch()
    detector.wake(now)
    redial.wake(now)
    for (const { asker, serial } of relays.expired(now)) output.send(asker, { type: 'relayed', serial, alive: false })
    sync.seekRefutation(now, components.timers.oldestAt())
    sync.wake(now)
    const peers = book.due(now)
    if (peers !== undefined) output.emit({ type: 'peers', peers })
  }
  /**
   * Whether a discovered peer is a live member that is not a neighbour, and so should not be dialled. mDNS finds every
   * node on a LAN, and dialling them all would create a full mesh.
   */
  const isElsewhere = (peer: NodeId): boolean =>
    !cutOff() && !neighbours().has(peer) && tracker.members.get(peer)?.status === 'alive'
  const linksChanged = (wasCutOff: boolean): void => {
    if (wasCutOff !== cutOff() || neighbourhood.isSelfMetered()) neighbourhood.invalidate()
  }

  return (now, input) => {
    switch (input.type) {
      case 'wake':
        awareness.loopDelay(input.late)
        return wake(now)
      case 'linkUp': {
        if (revoked.has(input.peer)) return output.emit({ type: 'disconnect', peer: input.peer })
        if (!isIntermittent(input.peer)) absence.met(now)
        const known = redial.linked(input.peer)
        const wasCutOff = cutOff()
        redial.linkUp(now, input.peer)
        tracker.heard(now, input.peer)
        linksChanged(wasCutOff)
        if (!known) sync.compare(now, input.peer)
        return responder.notifySuspect(now, input.peer)
      }
      case 'linkDown': {
        const wasCutOff = cutOff()
        output.sentAt.delete(input.peer)
        directAt.delete(input.peer)
        redial.linkDown(now, input.peer)
        sync.drop(input.peer)
        return linksChanged(wasCutOff)
      }
      case 'dialFailed':
        redial.failed(now, input.peer, input.addresses)
        if (
          input.refused &&
          input.peer !== undefined &&
          redial.brokeRecently(now, input.peer) &&
          overlay.mayObserve(self, input.peer)
        )
          author.suspect(input.peer, 'refused')
        return
      case 'tcpProbed':
        return detector.tcpProbed(now, input.peer, input.answer)
      case 'frame':
        if (revoked.has(input.peer)) return
        tracker.heard(now, input.peer)
        responder.frame(now, input.peer, input.frame)
        return responder.notifySuspect(now, input.peer)
      case 'heard':
        tracker.heard(now, input.peer)
        return responder.notifySuspect(now, input.peer)
      case 'gossip':
        return sync.learned(now, merger.take(now, [input.heard]))
      case 'restore':
        merger.take(now, input.statements)
        return tracker.markRestored(input.validForMs)
      case 'missed':
        return sync.fetch(now, input.peer, input.node)
      case 'join':
        if (input.peer !== undefined && (input.peer === self || revoked.has(input.peer) || isElsewhere(input.peer)))
          return
        return redial.seek(now, input.peer, input.addresses)
      case 'record':
        neighbourhood.invalidate()
        if (input.change.addresses !== undefined) {
          redial.retryAll(now)
          detector.networkChanged()
        }
        return localNode.change(now, input.change)
      case 'health-report':
        return localNode.setHealthReport(now, input.healthReport)
      case 'document':
        if (table.addDocument(documentId(input.bytes), input.bytes)) output.publish('document', input.bytes)
        return
      case 'forget':
        table.removeDocument(input.id)
        return sync.forget(now, input.id)
      case 'policy':
        return sync.reconsider(now)
      case 'refresh':
        return sync.refresh(now)
      case 'revoked':
        // Ignore this node's own revocation, which the other members enforce.
        if (input.node === self) return
        revoked.add(input.node)
        tracker.expel(now, input.node)
        // Members reject new suspicions raised by a revoked node, so also drop those that it raised earlier.
        for (const subject of table.dropSuspicionsBy(input.node))
          tracker.reflect(now, subject, { record: false, healthReport: false })
        if (redial.linked(input.node)) output.emit({ type: 'disconnect', peer: input.node })
        return
      case 'dismiss':
        return author.dismiss(input.node, input.prune)
      case 'leave': {
        neighbourhood.invalidate()
        localNode.leave(now)
        author.publishOwn(now)
        // Gossip may be delayed until the next gossip heartbeat, so also send the leave record directly to neighbours.
        const goodbye: Item = ['record', table.entries.get(self)!.record.bytes]
        for (const peer of redial.links().keys()) output.send(peer, { type: 'items', items: [goodbye], last: false })
        return
      }
      default:
        return input satisfies never
    }
  }
}
