# Simulates a host for runbook commands, using a directory ($ROOT) and a loopback address. Only
# commands that need root or a network are stubbed.

# Maps host names and ports to local addresses.
here() { printf %s "$1" | sed -E -f "$ROOT/hosts.sed"; }

# Writes the configuration with this host's paths and addresses.
localize() { sed -E -f "$ROOT/paths.sed" -f "$ROOT/hosts.sed" "$ROOT/etc/qed/qed.json" > "$ROOT/config.json"; }

qed() {
  i=$#
  while [ "$i" -gt 0 ]; do
    arg=$(here "$1")
    if [ "$arg" = "$ROOT/etc/qed/qed.json" ]; then localize; arg=$ROOT/config.json; fi
    shift; set -- "$@" "$arg"; i=$((i - 1))
  done
  node "$QED" "$@"
}

curl() {
  i=$#
  while [ "$i" -gt 0 ]; do
    arg=$(here "$1"); shift; set -- "$@" "$arg"; i=$((i - 1))
  done
  command curl "$@"
}

sudo() { "$@"; }
useradd() { :; }
npm() { :; }
hostname() { echo "$MACHINE"; }
umount() { :; }
mount() { rm -rf "$2"; mv "$ROOT/mnt/larger" "$2"; }
chown() { :; }
rsync() { mkdir -p "$3"; case "$2" in */) cp -a "$2." "$3" ;; *) cp -a "$2" "$3" ;; esac; }
# There is no user `qed`.
install() { command install $(printf '%s\n' "$@" | sed '/^-[og]$/,+1d'); }

is_running() { [ -e "/proc/$1" ] && ! grep -q '^State:.Z' "/proc/$1/status"; }

systemctl() {
  case "$1" in
    enable | start)
      localize
      run=$(sed -n 's/^ExecStart=//p' "$ROOT/units/qed.service" |
        sed "s#/usr/bin/env qed#node $QED#; s#/etc/qed/qed.json#$ROOT/config.json#")
      secrets=$(cat "$ROOT/etc/qed/secrets")
      env -i PATH="$PATH" $secrets setsid $run >> "$ROOT/log" 2>&1 < /dev/null &
      echo $! > "$ROOT/pid" ;;
    stop)
      pid=$(cat "$ROOT/pid")
      kill -TERM "$pid"
      while is_running "$pid"; do sleep 0.1; done
      rm "$ROOT/pid" ;;
    reload) kill -HUP "$(cat "$ROOT/pid")" ;;
    restart) systemctl stop; systemctl start ;;
  esac
}
