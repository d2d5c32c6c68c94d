<?php
// Imitates the functions and hooks of WooCommerce that docs/woocommerce.md uses, because Debian has no package of it.
//
// As in WooCommerce, the confirmation is an endpoint of the page /checkout/, amounts are texts, and a refund is an order with a negative total.

class Imitated_Order {
    public int $id;
    public int $created;
    public string $status = 'pending';
    private array $unsaved_meta = [];

    public function __construct(public string $total, public string $currency) {
        $this->id = wp_insert_post(['post_type' => 'shop_order', 'post_title' => 'Order']);
        $this->created = time();
        $this->save();
    }

    public function get_id(): int { return $this->id; }
    public function get_total(): string { return $this->total; }
    public function get_currency(): string { return $this->currency; }
    public function get_date_created(): DateTime { return new DateTime("@$this->created"); }
    public function is_paid(): bool { return in_array($this->status, ['processing', 'completed']); }
    public function get_meta(string $key): mixed { return $this->unsaved_meta[$key] ?? get_post_meta($this->id, $key, true); }
    public function update_meta_data(string $key, mixed $value): void { $this->unsaved_meta[$key] = $value; }
    public function save(): void { update_post_meta($this->id, 'order', $this); }

    public function save_meta_data(): void {
        foreach ($this->unsaved_meta as $key => $value) update_post_meta($this->id, $key, $value);
        $this->unsaved_meta = [];
    }

    public function update_status(string $status): void {
        $this->status = $status;
        $this->save();
        do_action("woocommerce_order_status_$status", $this->id, $this);
    }
}

function wc_get_order(int $id): Imitated_Order|false { return get_post_meta($id, 'order', true) ?: false; }
function wc_get_checkout_url(): string { return home_url('/checkout/'); }
function is_checkout(): bool { return is_page('checkout'); }

function wc_create_refund(array $args): Imitated_Order {
    $refund = new Imitated_Order("-$args[amount]", wc_get_order($args['order_id'])->currency);
    do_action('woocommerce_order_refunded', $args['order_id'], $refund->id);
    return $refund;
}

function as_schedule_single_action(int $timestamp, string $hook, array $args): void {
    update_option('actions', [...get_option('actions', []), [$hook, $args]]);
}

/** Runs the scheduled actions without waiting for their time. Returns their number, and that of the new ones. */
function run_scheduled_actions(): array {
    $actions = get_option('actions', []);
    update_option('actions', []);
    foreach ($actions as [$hook, $args]) do_action_ref_array($hook, $args);
    return ['ran' => count($actions), 'waiting' => count(get_option('actions', []))];
}

add_action('init', fn () => add_rewrite_endpoint('order-received', EP_PAGES));

add_action('template_redirect', function () {
    if (!isset($_POST['total'])) return;
    $order = new Imitated_Order($_POST['total'], $_POST['currency']);
    do_action($_POST['checkout'] === 'blocks' ? 'woocommerce_store_api_checkout_order_processed' : 'woocommerce_checkout_order_created', $order);
    $order->update_status($_POST['status']);
    exit((string) $order->id);
});

add_shortcode('woocommerce_checkout', function () {
    ob_start();
    if ($id = (int) get_query_var('order-received')) do_action('woocommerce_thankyou', $id);
    return ob_get_clean();
});
