"""A verifier written from docs/reference/spec.md alone, with Python's standard library.

python3 verify.py trees.json [spec.md]   checks the vectors, and the example at the end of the page.
python3 verify.py headers.json           checks headers, and tenant and label hashes.
python3 verify.py memberships.json       checks bulk membership proofs.
"""

import base64, functools, hashlib, hmac, io, json, re, sys

LIMIT = 2**53
EMPTY = bytes(32)
TAG = b"qed hyper tree leaf v1" + bytes(2)


class Refused(Exception):
    pass


def require(holds, code):
    if not holds:
        raise Refused(code)


def H(*parts):
    return hashlib.sha256(b"".join(parts)).digest()


def u64(n):
    return n.to_bytes(8, "big")


def bit(key, i):
    return key[i // 8] >> (7 - i % 8) & 1


# --- section 3: the hyper tree


def hyper_leaf(key, version):
    return H(TAG, u64(version), key)


def hyper_root(versions, depth=0):
    if not versions:
        return EMPTY
    if len(versions) == 1:
        return hyper_leaf(*next(iter(versions.items())))
    sides = [{k: v for k, v in versions.items() if bit(k, depth) == side} for side in (0, 1)]
    return H(hyper_root(sides[0], depth + 1), hyper_root(sides[1], depth + 1))


def leads(key, value, path, root):
    """No path continues below a leaf, so no sibling starts with the tag."""
    return not any(one and one.startswith(TAG) for one in path) and climb(key, value, path) == root


def climb(key, value, path):
    for i, sibling in enumerate(path):
        sibling = sibling or EMPTY
        value = H(sibling, value) if bit(key, len(path) - 1 - i) else H(value, sibling)
    return value


def absent(key, path, leaf, root):
    if leaf is None:
        return leads(key, EMPTY, path, root)
    other, version = leaf
    same_slot = all(bit(other, i) == bit(key, i) for i in range(len(path)))
    return other != key and same_slot and leads(key, hyper_leaf(other, version), path, root)


def read_pruned(tree, queried, root):
    """Returns the tree's contents under every bit prefix for which `queried` is true."""
    items, shown = iter(tree), []

    def read(bits):
        """The value of the slot, and whether it is a leaf."""
        item = next(items, None)
        require(item is not None, "hyper-mismatch")
        wanted = queried(bits)
        if item == "empty":
            if wanted:
                shown.append((bits, None))
            return EMPTY, False
        if isinstance(item, bytes):
            require(not wanted and item != EMPTY and not item.startswith(TAG), "hyper-mismatch")
            return item, False
        require(wanted, "hyper-mismatch")
        if item != "node":
            require(bits_of(item[0]).startswith(bits), "hyper-mismatch")
            shown.append(item)
            return hyper_leaf(*item), True
        require(len(bits) < 256, "hyper-mismatch")
        halves = read(bits + "0"), read(bits + "1")
        # An empty slot holds no key, a leaf one, anything else two or more.
        keys = sum(0 if value == EMPTY else 1 if is_leaf else 2 for value, is_leaf in halves)
        require(keys > 1, "hyper-mismatch")
        return H(halves[0][0], halves[1][0]), False

    require(read("")[0] == root and next(items, None) is None, "hyper-mismatch")
    return shown


def bits_of(key):
    return f"{int.from_bytes(key, 'big'):0{8 * len(key)}b}"


# --- section 4: tenants and headers


def tenant_id(tenant):
    return H(b"qed tenant id v2\0", bytes.fromhex(tenant["key"]), tenant["name"].encode())[:16] if tenant else bytes(16)


def blind(value, tenant):
    return H(b"qed blinding v2\0", bytes.fromhex(tenant["key"]), value) if tenant else value


def check_header(data):
    stream = io.BytesIO(data)

    def take(n):
        part = stream.read(n)
        require(len(part) == n, "log-invalid")
        return part

    def integer(n, limit=LIMIT - 1):
        value = int.from_bytes(take(n), "big")
        require(value <= limit, "log-invalid")
        return value

    def link():
        integer(8, LIMIT - 1 if integer(8) else 0)

    require(take(14 + 32 + 16).startswith(b"qed header v2\0"), "log-invalid")
    stored, expires = integer(1, 1), integer(8)
    writer = re.fullmatch(rb"(?:(?:local:)?[\w.-]{1,64})?(?:@gateway:(0|[1-9]\d*))?", take(integer(1)))
    require((stored or not expires) and writer and int(writer[1] or 0) < 65536, "log-invalid")
    link()
    labels = [bytes(16)]
    for limit in 15, 241:
        for _ in range(integer(1, limit)):
            labels.append(take(16))
            link()
    require(len(set(labels)) == len(labels) and not stream.read(), "log-invalid")


# --- section 5: the history tree


def power_below(n):
    return 1 << (n - 1).bit_length() - 1


def node(left, right):
    return H(b"\x01", left, right)


def history_root(leaves):
    if len(leaves) < 2:
        return leaves[0] if leaves else H()
    k = power_below(len(leaves))
    return node(history_root(leaves[:k]), history_root(leaves[k:]))


def entry_leaf(e):
    require(e["kind"] < 256, "proof-malformed")
    return H(b"\x00", e["eventDigest"], e["hyperDigest"], u64(e["time"]), e["indexDigest"], e["headerDigest"], bytes([e["kind"]]))


def included(leaf, version, size, proof, root):
    if version >= size:
        return False
    sides, first, n = [], 0, size
    while n > 1:
        k = power_below(n)
        right = version - first < k
        sides.append(right)
        first, n = (first, k) if right else (first + k, n - k)
    if len(proof) != len(sides):
        return False
    for sibling, right in zip(proof, reversed(sides)):
        leaf = node(leaf, sibling) if right else node(sibling, leaf)
    return leaf == root


def all_included(leaves, size, proof, root):
    """`leaves` by version."""
    hashes = iter(proof)

    def value(first, n):
        if not any(first <= version < first + n for version in leaves):
            return next(hashes, b"")
        if n == 1:
            return leaves[first]
        k = power_below(n)
        left = value(first, k)
        return node(left, value(first + k, n - k))

    return max(leaves, default=0) < size and value(0, size) == root and next(hashes, None) is None


def consistent(old_size, old_root, new_size, new_root, proof):
    if not 1 <= old_size <= new_size:
        return False
    sides, m, n, whole = [], old_size, new_size, True
    while m != n:
        k = power_below(n)
        right = m <= k
        sides.append(right)
        m, n, whole = (m, k, whole) if right else (m - k, n - k, False)
    if len(proof) != len(sides) + (not whole):
        return False
    old = new = old_root if whole else proof[0]
    for sibling, right in zip(proof if whole else proof[1:], reversed(sides)):
        if right:
            new = node(new, sibling)
        else:
            old, new = node(sibling, old), node(sibling, new)
    return old == old_root and new == new_root


# --- section 6: keys, notes, checkpoints

P = 2**255 - 19
ORDER = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, -1, P) % P
SPACE = "\t-\r \x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000"
NAME = re.compile(f"[^+{SPACE}\ud800-\udfff]+")


def recover_x(y, sign):
    """The x of a point with this y and this lowest bit of x, or None."""
    xx = (y * y - 1) * pow(D * y * y + 1, -1, P) % P
    x = pow(xx, (P + 3) // 8, P)
    if x * x % P != xx:
        x = x * pow(2, (P - 1) // 4, P) % P
    if x * x % P != xx or y >= P or (x == 0 and sign):
        return None
    return x if x % 2 == sign else P - x


def decode_point(data):
    y = int.from_bytes(data, "little")
    x = recover_x(y % 2**255, y >> 255)
    return None if x is None else (x, y % 2**255)


def encode_point(point):
    return (point[1] | (point[0] & 1) << 255).to_bytes(32, "little")


def add_projective(p, q):
    """(x, y, z) stands for (x/z, y/z), which avoids two inversions per addition."""
    z, xx, yy = p[2] * q[2] % P, p[0] * q[0] % P, p[1] * q[1] % P
    plus, minus = (z * z + D * xx * yy) % P, (z * z - D * xx * yy) % P
    return z * minus * (p[0] * q[1] + q[0] * p[1]) % P, z * plus * (yy + xx) % P, plus * minus % P


def affine(point):
    inverse = pow(point[2], -1, P)
    return point[0] * inverse % P, point[1] * inverse % P


def add(p, q):
    return affine(add_projective((*p, 1), (*q, 1)))


def multiply(n, point):
    result, point = (0, 1, 1), (*point, 1)
    while n:
        if n & 1:
            result = add_projective(result, point)
        point, n = add_projective(point, point), n >> 1
    return affine(result)


BASE = (recover_x(4 * pow(5, -1, P) % P, 0), 4 * pow(5, -1, P) % P)


@functools.cache
def low_order(point):
    return multiply(8, point) == (0, 1)


@functools.cache
def signed(key, message, signature):
    r, s, a = signature[:32], int.from_bytes(signature[32:], "little"), decode_point(key)
    point = decode_point(r)
    if len(signature) != 64 or s >= ORDER or point is None or low_order(point):
        return False
    k = int.from_bytes(hashlib.sha512(r + key + message).digest(), "little") % ORDER
    return encode_point(add(multiply(s, BASE), multiply(k, (P - a[0], a[1])))) == r


def strict_base64(text):
    try:
        data = base64.b64decode(text, validate=True)
    except ValueError:
        return None
    return data if base64.b64encode(data).decode() == text else None


def parse_vkey(text):
    name, key_id, rest = (text.split("+", 2) + ["", ""])[:3]
    data = strict_base64(rest) or b""
    point = decode_point(data[1:]) if len(data) == 33 else None
    assert NAME.fullmatch(name) and data[:1] in (b"\x01", b"\x04") and point and not low_order(point)
    assert key_id == H(name.encode(), b"\n", data)[:4].hex()
    return name, bytes.fromhex(key_id), data[0], data[1:]


def parse_note(note):
    try:
        raw = note.encode()
    except UnicodeEncodeError:
        raise Refused("note-malformed")
    text, gap, rest = note.rpartition("\n\n")
    lines = rest.split("\n")
    good = len(raw) <= 1048576 and not any(c < 32 and c != 10 for c in raw) and gap and lines.pop() == ""
    require(good and 1 <= len(lines) <= 100, "note-malformed")
    parsed = []
    for line in lines:
        parts = line.split(" ")
        data = strict_base64(parts[2]) if len(parts) == 3 else None
        require(data and len(data) >= 5 and parts[0] == "\u2014" and NAME.fullmatch(parts[1]), "note-malformed")
        parsed.append((parts[1], data[:4], data[4:]))
    return text + "\n", parsed


def signatures_by(note, keys):
    """Name and time of every line by one of the keys; each must verify."""
    text, lines = parse_note(note)
    found = []
    for name, key_id, signature in lines:
        for key_name, known_id, key_type, key in keys:
            if (name, key_id) != (key_name, known_id):
                continue
            time, message = None, text.encode()
            if key_type == 4:
                time, signature = int.from_bytes(signature[:8], "big"), signature[8:]
                message = f"cosignature/v1\ntime {time}\n{text}".encode()
                require(time < LIMIT, "signature-invalid")
            require(signed(key, message, signature), "signature-invalid")
            found.append((name, time))
    return text, found


def open_checkpoint(note, log):
    assert log[2] == 1
    text, found = signatures_by(note, [log])
    require(found, "note-unsigned")
    lines = text.split("\n")
    require(len(lines) == 4 and lines[3] == "" and NAME.fullmatch(lines[0]), "note-malformed")
    root = strict_base64(lines[2])
    require(re.fullmatch("0|[1-9][0-9]{0,15}", lines[1]) and int(lines[1]) < LIMIT, "note-malformed")
    require(root is not None and len(root) == 32, "note-malformed")
    require(lines[0] == log[0], "origin-mismatch")
    return int(lines[1]), root


# --- section 7: JSON. A shape is a function that parses or rejects a value.


def digest(value):
    require(isinstance(value, str) and re.fullmatch("[0-9a-f]{64}", value), "proof-malformed")
    return bytes.fromhex(value)


def number(value):
    whole = isinstance(value, int) and not isinstance(value, bool) and 0 <= value < LIMIT
    require(whole, "proof-malformed")
    return value


def flag(value):
    require(isinstance(value, bool), "proof-malformed")
    return value


def text(value):
    require(isinstance(value, str), "proof-malformed")
    return value


def sibling(value):
    require(value != EMPTY.hex(), "proof-malformed")
    return digest(value)


def nullable(shape):
    return lambda value: None if value is None else shape(value)


def array(shape, limit):
    def read(value):
        require(isinstance(value, list) and len(value) <= limit, "proof-malformed")
        return [shape(item) for item in value]

    return read


def fields(**shapes):
    def read(value):
        require(isinstance(value, dict) and value.keys() == shapes.keys(), "proof-malformed")
        return {name: shape(value[name]) for name, shape in shapes.items()}

    return read


REST = dict(hyperDigest=digest, indexDigest=digest, headerDigest=digest, kind=number, time=number)
snapshot = fields(version=number, eventDigest=digest, historyDigest=digest, **REST)
signed_snapshot = fields(snapshot=snapshot, audit=array(digest, 64), checkpoint=text)
PROOF = dict(
    eventDigest=digest,
    exists=flag,
    version=nullable(number),
    hyper=fields(
        path=array(nullable(sibling), 256), leaf=nullable(fields(eventDigest=digest, version=number))
    ),
    entry=nullable(fields(**REST)),
    history=nullable(array(digest, 64)),
)
incremental = fields(start=number, end=number, hashes=array(digest, 64))


def tree_item(value):
    require(isinstance(value, str), "proof-malformed")
    if value in ("node", "empty"):
        return value
    key, colon, version = value.partition(":")
    if not colon:
        return digest(key)
    require(re.fullmatch("0|[1-9][0-9]{0,15}", version), "proof-malformed")
    return digest(key), number(int(version))


def null(value):
    require(value is None, "proof-malformed")


def unbase64(value):
    try:
        event = base64.b64decode(text(value), validate=True)
    except ValueError:
        raise Refused("proof-malformed")
    require(base64.b64encode(event).decode() == value, "proof-malformed")
    return event


def utf8(value):
    try:
        return text(value).encode()
    except UnicodeEncodeError:
        raise Refused("proof-malformed")


ENTRY = dict(version=number, eventDigest=digest, **REST)
OPTIONAL = dict(header=unbase64, event=utf8)


def entry(value):
    """An event without a tenant, labels or erasure."""
    return fields(**ENTRY, **{name: shape for name, shape in OPTIONAL.items() if name in value})(value)


MEMBERSHIPS = dict(
    tree=array(tree_item, 512001),
    events=array(entry, 1000),
    history=array(digest, 64000),
)
LIST = dict(entries=array(entry, 1000), erasures=null, history=array(digest, 128))


# --- section 8: verifying


def verify_signed_snapshot(parsed, log, cosigners=(), minimum=0):
    state = parsed["snapshot"]
    size, root = open_checkpoint(parsed["checkpoint"], log)
    require((size, root) == (state["version"] + 1, state["historyDigest"]), "snapshot-mismatch")
    leaf = entry_leaf(state)
    require(included(leaf, size - 1, size, parsed["audit"], root), "snapshot-mismatch")
    assert all(key_type == 4 for _, _, key_type, _ in cosigners)
    names = {name for name, _ in signatures_by(parsed["checkpoint"], cosigners)[1]}
    require(len(names) >= minimum, "cosignatures-missing")
    return state


def check_membership(proof, queried, state):
    """Steps 1 to 3 of the section."""
    event, version, hyper, entry = (proof[name] for name in ("eventDigest", "version", "hyper", "entry"))
    leaf = hyper["leaf"] and (hyper["leaf"]["eventDigest"], hyper["leaf"]["version"])
    parts = [version, entry, proof["history"]]
    require(event == queried, "query-mismatch")
    if not proof["exists"]:
        require(parts == [None] * 3, "proof-malformed")
        require(absent(event, hyper["path"], leaf, state["hyperDigest"]), "hyper-mismatch")
        return
    require(None not in parts and leaf is None, "proof-malformed")
    there = leads(event, hyper_leaf(event, version), hyper["path"], state["hyperDigest"])
    require(there, "hyper-mismatch")
    hashed = entry_leaf(dict(entry, eventDigest=event))
    size, root = state["version"] + 1, state["historyDigest"]
    require(included(hashed, version, size, proof["history"], root), "history-mismatch")


def verify_membership(value, queried, log, version=None, **policy):
    parsed = fields(**PROOF, signedSnapshot=signed_snapshot)(value)
    state = verify_signed_snapshot(parsed["signedSnapshot"], log, **policy)
    check_membership(parsed, queried, state)
    version = state["version"] if version is None else version
    require(version <= state["version"], "query-mismatch")
    return parsed["exists"] and parsed["version"] <= version


def check_events(proof, versions, state):
    events = proof["events"]
    require([event["version"] for event in events] == versions, "query-mismatch")
    check_entries(events, proof["history"], state)


def check_entries(entries, history, state):
    leaves = {entry["version"]: entry_leaf(entry) for entry in entries}
    holds = len(leaves) == len(entries) and all_included(leaves, state["version"] + 1, history, state["historyDigest"])
    require(holds, "history-mismatch")
    for entry in entries:
        if "header" in entry:
            require(H(entry["header"]) == entry["headerDigest"], "header-mismatch")
            check_header(entry["header"])
        if "event" in entry:
            require("header" in entry, "header-missing")
            require(H(entry["event"]) == entry["eventDigest"], "payload-mismatch")


def check_list(proof, first, limit, state):
    """The versions and inclusion of a list."""
    entries = proof["entries"]
    require([entry["version"] for entry in entries] == list(range(first, first + len(entries))), "query-mismatch")
    require(len(entries) <= limit and (len(entries) > 0 or first > state["version"]), "query-mismatch")
    check_entries(entries, proof["history"], state)


def check_memberships(proof, queried, state):
    """Steps 1 to 4 of the section."""
    ways = [bits_of(key) for key in queried]
    is_queried = lambda bits: any(way.startswith(bits) for way in ways)
    shown = read_pruned(proof["tree"], is_queried, state["hyperDigest"])
    found = sorted(((version, key) for key, version in shown if key in queried), reverse=True)
    check_events(proof, [version for version, _ in found], state)
    require([event["eventDigest"] for event in proof["events"]] == [key for _, key in found], "query-mismatch")


def verify_incremental(value, start, end):
    parsed = incremental(value)
    require((parsed["start"], parsed["end"]) == (start["version"], end["version"]), "query-mismatch")
    sizes = parsed["start"] + 1, parsed["end"] + 1
    holds = consistent(
        sizes[0], start["historyDigest"], sizes[1], end["historyDigest"], parsed["hashes"]
    )
    require(holds, "consistency-mismatch")


# --- sections 11 and 12: the vectors and the example


def code_of(action, *arguments, **named):
    try:
        action(*arguments, **named)
    except Refused as rejection:
        return str(rejection)


def check_vectors(vectors):
    unhex = bytes.fromhex
    assert (EMPTY.hex(), H().hex()) == (vectors["emptyHyperDigest"], vectors["emptyHistoryDigest"])
    versions, leaves = {}, []
    for batch in vectors["batches"]:
        digests = [unhex(one) for one in batch["digests"]]
        for i, one in enumerate(digests):
            versions.setdefault(one, len(leaves) + i)
        root = hyper_root(versions)
        index = hyper_leaf(H(b"qed index v2\0", bytes(33)), len(leaves) + len(digests) - 1)
        for one, header in zip(digests, batch["headerDigests"]):
            made = dict(eventDigest=one, hyperDigest=root, time=batch["time"], indexDigest=index, headerDigest=unhex(header), kind=0)
            leaves.append(entry_leaf(made))
        assert dict(made, version=len(leaves) - 1, historyDigest=history_root(leaves)) == snapshot(batch["snapshot"]), made
    for case in vectors["membership"]:
        verify = lambda: check_membership(
            fields(**PROOF)(case["proof"]), unhex(case["eventDigest"]), snapshot(case["snapshot"])
        )
        assert (code_of(verify) is None) == case["holds"], case["why"]
    for case in vectors["inclusion"]:
        index, size, root = case["index"], case["size"], unhex(case["root"])
        proof = [unhex(one) for one in case["proof"]]
        assert included(leaves[index], index, size, proof, root)
        assert not included(leaves[index], index + 1, size, proof, root)
    for case in vectors["consistency"]:
        start, end = unhex(case["startDigest"]), unhex(case["endDigest"])
        sizes, proof = (case["start"] + 1, case["end"] + 1), [unhex(one) for one in case["hashes"]]
        assert consistent(sizes[0], start, sizes[1], end, proof)
        assert start == end or not consistent(sizes[0], end, sizes[1], start, proof)
    for case in vectors.get("lists", []):
        verify = lambda: check_list(fields(**LIST)(case["proof"]), case["from"], case["limit"], snapshot(case["snapshot"]))
        assert (code_of(verify) is None) == case["holds"], case["why"]
    versions = {}
    for case in vectors["hyper"]:
        versions[unhex(case["key"])] = case["version"]
        assert hyper_root(versions).hex() == case["root"]
    return sum(len(cases) for cases in vectors.values() if isinstance(cases, list))


def check_header_vectors(vectors):
    for case in vectors["tenants"]:
        key = hmac.digest(bytes.fromhex(case["secret"]), b"qed tenant key v2\0" + case["name"].encode(), "sha256")
        assert (key[:16].hex(), tenant_id(case).hex()) == (case["key"], case["id"])
        assert blind(H(case["event"].encode()), case).hex() == case["eventDigest"]
    for case in vectors["labels"]:
        label = blind(H(b"qed label v2\0", case["label"].encode()), case.get("tenant"))[:16]
        key = H(b"qed index v2\0", bytes(1), tenant_id(case.get("tenant")), label)
        assert (label.hex(), key.hex()) == (case["labelDigest"], case["indexKey"])
    for case in vectors["headers"]:
        assert (code_of(check_header, unbase64(case["header"])) is None) == case["holds"], case["why"]
    return sum(len(cases) for cases in vectors.values() if isinstance(cases, list))


def check_membership_vectors(vectors):
    for case in vectors["memberships"]:
        queried = [bytes.fromhex(one) for one in case["eventDigests"]]
        verify = lambda: check_memberships(fields(**MEMBERSHIPS)(case["proof"]), queried, snapshot(case["snapshot"]))
        assert (code_of(verify) is None) == case["holds"], case["why"]
    return sum(len(cases) for cases in vectors.values() if isinstance(cases, list))


def check_example(page):
    blocks = re.findall("^```(vkey|json [a-zA-Z]+)\n(.*?)^```$", page, re.M | re.S)
    log, witness = (parse_vkey(body.strip()) for kind, body in blocks if kind == "vkey")
    example = {kind[5:]: json.loads(body) for kind, body in blocks if kind.startswith("json ")}
    membership, first = example["membership"], example["signedSnapshot"]
    latest = membership["signedSnapshot"]
    policy = dict(cosigners=[witness], minimum=1)
    event = {name: H(name.encode()) for name in "abcz"}
    assert verify_membership(membership, event["b"], log, **policy)
    assert verify_membership(membership, event["b"], log, version=1) is True
    assert verify_membership(membership, event["b"], log, version=0) is False
    absence = {**example["absence"], "signedSnapshot": latest}
    assert verify_membership(absence, event["z"], log) is False
    start, end = (verify_signed_snapshot(signed_snapshot(one), log) for one in (first, latest))
    verify_incremental(example["incremental"], start, end)
    wrong = dict(latest, checkpoint=latest["checkpoint"].replace("\n3\n", "\n4\n"))
    rejections = [
        (code_of(verify_membership, membership, event["c"], log), "query-mismatch"),
        (code_of(verify_membership, membership, event["b"], log, version=3), "query-mismatch"),
        (code_of(verify_membership, {**membership, "signedSnapshot": wrong}, event["b"], log), "signature-invalid"),
        (code_of(verify_membership, membership, event["b"], ("other", *log[1:])), "note-unsigned"),
        (code_of(verify_membership, {**absence, "exists": True}, event["z"], log), "proof-malformed"),
        (code_of(verify_membership, {**membership, "version": 2}, event["b"], log), "hyper-mismatch"),
        (code_of(verify_membership, {**membership, "history": []}, event["b"], log), "history-mismatch"),
        (code_of(verify_signed_snapshot, {**signed_snapshot(latest), "audit": []}, log), "snapshot-mismatch"),
        (code_of(verify_signed_snapshot, signed_snapshot(first), log, **policy), "cosignatures-missing"),
        (code_of(verify_incremental, example["incremental"], start, start), "query-mismatch"),
        (code_of(verify_incremental, {**example["incremental"], "hashes": []}, start, end), "consistency-mismatch"),
    ]
    for got, wanted in rejections:
        assert got == wanted, (got, wanted)
    return len(rejections) + 6


if __name__ == "__main__":
    vectors = json.load(open(sys.argv[1]))
    check = {"headers": check_header_vectors, "memberships": check_membership_vectors}
    done = [next((check[name] for name in check if name in vectors), check_vectors)(vectors)]
    done += [check_example(open(path, encoding="utf-8").read()) for path in sys.argv[2:]]
    print(f"all {' + '.join(map(str, done))} cases match the specification")
