/** Maps paths in the data directory to a message that explains the effect of losing the file. The first match wins. */
const CONSEQUENCES: readonly (readonly [RegExp, string])[] = [
  [/^(format|accepts-releases|spare\/|state\/voted)/, 'it is rebuilt'],
  [/^state\/epoch/, "the node's start counter resumes from a number higher than any used before"],
  [/^state\/fleet/, 'this node is in no fleet until it joins again with a new invite'],
  [/^state\/ledger\//, 'this node does not vote in that group until the other voters have restored its state'],
  [/^state\/(revocations|documents\/|roll)/, 'other members send its content again'],
  [/^state\/voter-offers/, 'a pending change of voters may still name this node after it has left'],
  [
    /^state\/handovers/,
    'while it is damaged, this node cannot become a new voter; delete it only if the file "format" contains 1',
  ],
  [/^state\/bootstrap/, 'a node that has met no member yet needs "fleetctl join" again'],
  [/^state\/peers/, 'the node waits for a member to dial it, unless --join or mDNS finds one'],
  [/^state\/time/, "expiry checks start again from the host's clock and the signed policies"],
  [/^state\/tags/, 'the configured tags apply; repeat any changes made with "fleetctl tags"'],
  [/^state\/pins/, 'no image is pinned; repeat any "fleetctl image pin"'],
  [/^state\/consent/, 'repeat any "fleetctl node consent"'],
  [/^state\/(mark|run)-orders/, 'orders for this node that were signed before the daemon started are refused'],
  [/^state\/handlers/, 'event handlers resume with the next user event'],
  [/^state\/drain/, 'the host stays drained if the ledger holds its permit'],
  [/^state\/(reboot|boot|intent\/)/, 'the undrain hooks run, and the host returns to service'],
  [/^state\/local\//, 'the newest local plan is applied again'],
  [/^events\//, 'events that peers still hold are fetched again for replay only, and cursors may restart'],
  [/^(db|packs)\b/, 'images are fetched again from other members when they are needed'],
  [/^secrets\//, 'the secret is fetched again from the group'],
  [/^evidence\//, 'other members may hold a copy'],
  [/^audit\//, 'its entries are gone; see "fleetctl audit verify"'],
  [/^api-/, 'a new API certificate is made, and clients need its fingerprint from "fleetctl info"'],
  [/^layers\/.*\/slots\.json/, "the layer is installed again from its group's target"],
  [/^layers\/.*\/instance\.json/, 'terminate any host that was launched to replace this one'],
  [
    /^layers\/.*\/machine\.json/,
    "the booted system counts as the installed one, and is replaced by the group's target",
  ],
  [/^layers\/.*\/trial\.json/, 'the reboot count of a system update in progress restarts from zero'],
  [/^layers\/.*\/attempts\.json/, 'a system that failed on this host may be booted once more'],
  [/^layers\/.*\/step\.json/, 'an interrupted switch or undo command is not repeated; check which image the host runs'],
]

export const consequenceOf = (file: string, restored: boolean): string =>
  restored
    ? 'it was restored from its spare copy'
    : (CONSEQUENCES.find(([pattern]) => pattern.test(file))?.[1] ?? 'fleetd continues without its content')
