package shim;

import java.lang.reflect.Field;
import java.lang.reflect.Proxy;
import sun.misc.Unsafe;

/** Makes objects of Kafka's types that have no state, and whose methods call a handler. */
final class Facade {
    /** The field that {@link Patcher} adds to a class. If it is null, the object is an ordinary one. */
    static final String HANDLER_FIELD = "shimHandler";

    /** A handler returns this for a method that it cannot imitate. */
    static final Object UNKNOWN = new Object();

    interface Handler {
        Object call(String method, Object[] args) throws Exception;
    }

    /** The test needs something that only Kafka's broker has. It is an Error, because wait loops catch exceptions. */
    static final class NeedsJvm extends Error {
        NeedsJvm(String what) {
            super(what);
            Attempt.current.invalidate("needs Kafka's JVM: " + what);
        }
    }

    static <T> T of(Class<T> type, Handler handler) throws ReflectiveOperationException {
        if (type.isInterface()) {
            Handler strict = strict(type, handler);
            return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type},
                (proxy, method, args) -> strict.call(method.getName(), args)));
        }
        Field unsafe = Unsafe.class.getDeclaredField("theUnsafe");
        unsafe.setAccessible(true);
        Object empty = ((Unsafe) unsafe.get(null)).allocateInstance(type);
        attach(empty, handler);
        return type.cast(empty);
    }

    /** Returns a facade with a single method. */
    static <T> T of(Class<T> type, String name, Object result) throws ReflectiveOperationException {
        return of(type, (method, args) -> method.equals(name) ? result : UNKNOWN);
    }

    static void attach(Object target, Handler handler) throws ReflectiveOperationException {
        target.getClass().getField(HANDLER_FIELD).set(target, strict(target.getClass(), handler));
    }

    private static Handler strict(Class<?> type, Handler handler) {
        return (method, args) -> {
            Object result = handler.call(method, args);
            if (result != UNKNOWN) {
                return result;
            }
            return switch (method) {
                case "toString" -> type.getSimpleName();
                case "hashCode" -> System.identityHashCode(handler);
                default -> throw new NeedsJvm(type.getSimpleName() + "." + method);
            };
        };
    }
}
