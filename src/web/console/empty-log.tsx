// Shows how to add the first event.

export function EmptyLog() {
  const endpoint = location.port === '8800' ? '' : ` --endpoint ${location.origin}`;
  return (
    <section class="card">
      <h2>This log is empty</h2>
      <p>Add its first event in a terminal:</p>
      <pre>qed add "alice signed in" --label actor:alice{endpoint}</pre>
      <p class="quiet">
        To explore sample data instead, run <code>qed demo</code>.
      </p>
    </section>
  );
}
